"""Converts the `build` of a service into the arguments of `docker build`. Pure."""

import os
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter

from daemon.compose.forms import is_remote
from daemon.compose.service import Service
from plugins.images import UPLOAD_SCHEME

#: key -> the option that takes its value, or each of its entries.
_OPTIONS = {
    "target": "--target",
    "network": "--network",
    "shm_size": "--shm-size",
    "cache_from": "--cache-from",
    "cache_to": "--cache-to",
    "tags": "--tag",
    "ssh": "--ssh",
    "labels": "--label",
    "no_cache": "--no-cache",
    "pull": "--pull",
}
_SERVICE_PREFIX = "service:"


@dataclass(frozen=True)
class Build:
    """How one image is built."""

    image: str
    #: of `docker build`, except for the Dockerfile, tags and platforms.
    options: tuple[str, ...] = field(repr=False)
    context: str
    platforms: tuple[str, ...]
    #: a Dockerfile for stdin.
    inline: str
    #: for the secrets of the build.
    environment: dict[str, str] = field(repr=False)
    #: as in Compose, a named image is built only if it cannot be pulled, unless `pull_policy` says otherwise.
    tries_pull: bool
    is_always: bool
    #: its path; "": the usual one.
    dockerfile: str = ""
    #: it starts from the image of another service, which only the user's engine has.
    has_local_base: bool = False
    #: the project's folder, the env files that were read with it, and the files of its secrets.
    project_folder: str = ""
    env_files: tuple[str, ...] = ()
    secret_files: tuple[str, ...] = ()
    #: what makes images of the same files differ, each with its name in messages.
    settings: tuple[tuple[str, str], ...] = field(default=(), repr=False)

    @property
    def tag(self) -> str:
        """The image's name in the user's engine."""
        return self.image.removeprefix(UPLOAD_SCHEME)

    @property
    def recipe(self) -> Hashable:
        """Equal for builds that differ only in their names."""
        secrets = tuple(self.environment.items())
        return self.options, self.context, self.platforms, self.dockerfile, self.inline, secrets

    def with_newest_base(self) -> Build:
        return self if self.has_local_base else replace(self, options=(*self.options, "--pull"))

    def command(self, tags: Sequence[str], platform: str) -> list[str]:
        """The words after `docker build`."""
        words = [*(f"--tag={tag}" for tag in tags), *self.options]
        if self.inline or self.dockerfile:
            words.append(f"--file={'-' if self.inline else self.dockerfile}")
        if platform:
            words.append(f"--platform={platform}")
        return [*words, "--", self.context]


def image_of(service: Service) -> str:
    """The name of its image; "" if it has none."""
    is_built = service.get("build") is not None
    return str(service.get("image") or (f"{service.project.name}-{service.name}".lower() if is_built else ""))


def builds_of(services: list[Service]) -> list[Build]:
    """Dependencies come first, because a Dockerfile may be based on their images. Adds to the diagnostics."""
    named = {each.name: each for each in services}
    needs = {each.name: [*each.get("depends_on", {}), *_bases(each).values()] for each in services}
    try:
        order = list(TopologicalSorter(needs).static_order())
    except CycleError:
        # the validation of the job reports the cycle
        order = list(named)
    built = {name: named[name] for name in order if name in named and named[name].get("build") is not None}
    return [_build_of(service, built) for service in built.values()]


def _bases(service: Service) -> dict[str, str]:
    """The names of the services whose images are contexts of its build, by the names of the contexts."""
    contexts = (service.get("build") or {}).get("additional_contexts", {})
    return {
        name: source.removeprefix(_SERVICE_PREFIX)
        for name, source in contexts.items()
        if source and source.startswith(_SERVICE_PREFIX)
    }


def _context_options(service: Service, built: Mapping[str, Service]) -> list[str]:
    contexts = dict(service.get("build").get("additional_contexts", {}))
    for name, base in _bases(service).items():
        if base in built:
            contexts[name] = f"docker-image://{image_of(built[base]).removeprefix(UPLOAD_SCHEME)}"
        else:
            service.error(
                "build.additional_contexts",
                f'there is no service "{base}" with a `build`',
                "if it has `profiles`, enable one with -profile",
            )
    return [f"--build-context={name}={source}" for name, source in contexts.items()]


def _build_of(service: Service, built: Mapping[str, Service]) -> Build:
    """`built`: all services that have a `build`."""
    given, project, policy = service.get("build"), service.project, service.get("pull_policy", "")
    context, words, environment = given.get("context", project.folder), _context_options(service, built), {}
    dockerfile = given.get("dockerfile", "")
    if dockerfile and not is_remote(context):
        dockerfile = os.path.join(context, dockerfile)
    for key, option in _OPTIONS.items():
        value = given.get(key) or []
        if isinstance(value, dict):
            value = [name if each is None else f"{name}={each}" for name, each in value.items()]
        words += [
            option if each is True else f"{option}={each}"
            for each in (value if isinstance(value, list) else [value])
        ]
    path = given.get("dockerfile", "Dockerfile")
    settings = [("target", given.get("target", "")), ("Dockerfile", given.get("dockerfile_inline") or path)]
    for name, value in given.get("args", {}).items():
        if (text := project.environment.get(name) if value is None else value) is not None:
            words.append(f"--build-arg={name}={text}")
            settings.append((f"argument {name}", str(text)))
    words += [f"--add-host={each.replace('=', ':', 1)}" for each in given.get("extra_hosts", [])]
    platforms = given.get("platforms") or filter(None, [service.get("platform")])
    for grant in given.get("secrets", []):
        name = grant.get("source", "")
        declared = project.whole.plain().get("secrets", {}).get(name) or {}
        if (variable := str(declared.get("environment"))) in project.environment:
            environment[variable] = project.environment[variable]
        elif "file" not in declared:
            service.error(
                "build.secrets", f'the secret "{name}" has neither a file nor a variable that is set'
            )
        source = f"src={declared['file']}" if "file" in declared else f"env={variable}"
        words.append(f"--secret=id={grant.get('target', name)},{source}")
    tries_pull = bool(service.get("image")) and policy not in ("build", "never")
    tries_pull = tries_pull and not image_of(service).startswith(UPLOAD_SCHEME)
    return Build(
        image_of(service),
        tuple(words),
        context,
        tuple(platforms),
        given.get("dockerfile_inline", ""),
        environment,
        tries_pull,
        policy == "build",
        dockerfile=dockerfile,
        has_local_base=bool(_bases(service)),
        project_folder=project.folder,
        settings=tuple(settings),
        env_files=tuple(sorted(project.files.env_files)),
        secret_files=tuple(project.secret_files.values()),
    )
