"""Identifies an image by what a container gets from it: its layers and its settings. Pure.

Theory: an image id also covers the time of the build, and with the containerd image store its provenance record. So it
changes with every build, and differs between engines. An engine's description of an image and the image's own
configuration file give the same hash here.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping
from typing import Any

from plugins.image_names import DOCKER_HUB, registry_host, split_image
from plugins.images import ImageFacts

_SETTINGS = (
    *("Cmd", "Entrypoint", "Env", "ExposedPorts", "Healthcheck", "Labels"),
    *("Shell", "StopSignal", "User", "Volumes", "WorkingDir"),
)


def facts_of(arch: str, layers: Iterable[str], settings: Mapping[str, Any], digest: str = "") -> ImageFacts:
    """`layers`: the digests of the uncompressed layers."""
    # engines differ in whether they write empty values
    given = {key: settings[key] for key in _SETTINGS if settings.get(key)}
    if "Healthcheck" in given:
        given["Healthcheck"] = {key: value for key, value in given["Healthcheck"].items() if value}
    described = json.dumps([arch, list(layers), given], sort_keys=True)
    variables = dict(entry.partition("=")[::2] for entry in given.get("Env", ()))
    return ImageFacts(
        postgres_major=variables.get("PG_MAJOR", ""),
        arch=arch,
        content=hashlib.sha256(described.encode()).hexdigest(),
        digest=digest,
        volumes=tuple(sorted(given.get("Volumes", ()))),
    )


def layers_of(inspected: Mapping[str, Any]) -> list[str]:
    return list((inspected.get("RootFS") or {}).get("Layers") or ())


def inspected_facts(inspected: Mapping[str, Any], digest: str = "") -> ImageFacts:
    """The facts in an engine's description of an image."""
    arch = str(inspected.get("Architecture", ""))
    return facts_of(arch, layers_of(inspected), inspected.get("Config") or {}, digest)


def registry_digests(name: str, inspected: Mapping[str, Any]) -> list[str]:
    """The digests under which the engine has seen the image in the repository of this name."""
    repository, reference = split_image(name)
    if ":" in reference:
        return [reference]
    pairs = (entry.partition("@") for entry in inspected.get("RepoDigests") or ())
    digests = {digest for known, _, digest in pairs if _short(known) == _short(repository)}
    # the containerd store forgets the repository when the name moves on, but identifies an image by that digest
    if not digests and "Descriptor" in inspected:
        return [inspected["Descriptor"]["digest"]]
    return sorted(digests)


def proves_origin(inspected: Mapping[str, Any]) -> bool:
    """Whether a registry has had the `registry_digests`. The containerd store also lists one for a mere build."""
    if "Descriptor" not in inspected:
        return True
    return bool((inspected.get("Identity") or {}).get("Pull"))


def _short(repository: str) -> str:
    """Podman spells out Docker Hub, which Docker leaves out."""
    host, _, path = repository.partition("/")
    return (path if registry_host(host) == DOCKER_HUB else repository).removeprefix("library/")
