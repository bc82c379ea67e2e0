"""Parses the short notations in docker settings: durations (`1h30m`), sizes (`64m`) and image names. Pure."""

import re
from typing import Final

from plugins.durations import seconds_of

_SIZE: Final = re.compile(r"(\d+)\s*([kmgt]?)(i?b)?", re.IGNORECASE)
_SIZES: Final = {"": 1, "k": 2**10, "m": 2**20, "g": 2**30, "t": 2**40}
DEFAULT_TAG: Final = "latest"
DOCKER_HUB: Final = "https://index.docker.io/v1/"
#: other names of Docker Hub, in image names and in files with credentials.
HUB_HOSTS: Final = ("docker.io", "index.docker.io", "registry-1.docker.io")


def duration_s(text: str) -> float:
    """Seconds of a duration such as `3m` or `1h30m`. Raises ValueError."""
    total = 0.0 if text == "0" else seconds_of(text)
    if total is None:
        raise ValueError(f'expected a duration such as "30s" or "5m", found {text!r}')
    return total


def size_bytes(text: str) -> int:
    """Bytes of a size such as `64m` or `1g`. Raises ValueError."""
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        raise ValueError(f'expected a size such as "64m", found {text!r}')
    return int(match[1]) * _SIZES[match[2].lower()]


def split_image(name: str) -> tuple[str, str]:
    """Repository and tag (or `sha256:...` digest) of an image name; no tag means `latest`."""
    repository, at, digest = name.partition("@")
    if at:
        return _without_tag(repository), digest
    head, slash, last = name.rpartition("/")
    base, colon, tag = last.partition(":")
    return head + slash + base, tag if colon and tag else DEFAULT_TAG


def _without_tag(repository: str) -> str:
    head, slash, last = repository.rpartition("/")
    return head + slash + last.partition(":")[0]


def full_name(name: str) -> str:
    """The image name with its tag or digest spelled out."""
    repository, tag = split_image(name)
    return f"{repository}@{tag}" if ":" in tag else f"{repository}:{tag}"


def registry_of(name: str) -> str:
    """The registry host in an image name; for Docker Hub, or without a host, the address of its index."""
    first, slash, _ = name.partition("/")
    if slash and ("." in first or ":" in first or first == "localhost") and first not in HUB_HOSTS:
        return first
    return DOCKER_HUB
