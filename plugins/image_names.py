"""The parts of an image's name: registry, repository, and tag or digest. Pure."""

from plugins.images import UPLOAD_SCHEME

DEFAULT_TAG = "latest"
DOCKER_HUB = "docker.io"
_HUB_ALIASES = ("index.docker.io", "registry-1.docker.io")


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


def is_host(word: str) -> bool:
    """Whether Docker takes the first part of a name for a registry, and not for an account at Docker Hub."""
    return "." in word or ":" in word or word == "localhost"


def registry_host(address: str) -> str:
    """The host and port in a registry's address. Docker Hub has several, and gets one."""
    host = address.removeprefix("https://").removeprefix("http://").partition("/")[0]
    return DOCKER_HUB if host in _HUB_ALIASES else host


def named_registry(name: str) -> str:
    """The registry that a name spells out, or "". Only that may get a push, which may publish the image."""
    first, slash, _ = name.partition("/")
    is_named = slash and is_host(first) and not name.startswith(UPLOAD_SCHEME)
    return registry_host(first) if is_named else ""


def registry_of(name: str) -> str:
    """The registry from which an image is pulled."""
    return named_registry(name) or DOCKER_HUB
