"""The credentials with which nodes pull the images of a namespace from a registry. Pure."""

import re
from collections.abc import Mapping
from typing import Any

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import Sealed
lazy from plugins.image_names import is_host, registry_host, registry_of
lazy from plugins.images import UPLOAD_SCHEME

#: in one namespace.
LOGINS_MAX = 100
#: some registries take a key file of a few KB as the password.
PASSWORD_BYTES_MAX = 16 * 1024
CONTAINER_DRIVERS = ("docker", "podman")
_USERNAME_CHARS_MAX = 256
#: those that stand for an access token at Google's and Azure's registries.
_SHORT_LIVED_USERS = ("oauth2accesstoken", "00000000-0000-0000-0000-000000000000")
_HOST = re.compile(r"(?:[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?|\[[0-9a-f:]{2,45}\])(?::[0-9]{1,5})?")


class RegistryLogin(Wire, frozen=True, kw_only=True):
    """What people may read of a login. `registry`: as `registry_name` returns it."""

    namespace: str
    registry: str
    username: str
    modify_time_ns: int = 0
    create_index: int = 0
    modify_index: int = 0

    @property
    def key(self) -> str:
        return login_key(self.namespace, self.registry)


class SealedRegistryLogin(RegistryLogin, frozen=True, kw_only=True):
    """A login as the servers store it. `secret`: the password."""

    secret: Sealed


class RegistryCredentials(Wire, frozen=True, kw_only=True):
    """A login as a node gets it."""

    registry: str
    username: str
    password: str

    def __repr__(self) -> str:
        """Without the password."""
        return f"RegistryCredentials({self.username} at {self.registry})"

    def auth_block(self) -> dict[str, str]:
        """In the form of the container drivers."""
        return {"username": self.username, "password": self.password}


def login_key(namespace: str, registry: str) -> str:
    return f"{namespace}/{registry}"


def registry_name(address: str) -> str:
    """The one spelling of a registry's address, with its port. Raises: InvalidInput."""
    plain = address.lower().removeprefix("https://").removeprefix("http://")
    host, _, path = plain.partition("/")
    if not (_HOST.fullmatch(host) and is_host(host)) or path.strip("/") not in ("", "v1", "v2"):
        # the text is not repeated: an address may have a password before its host
        raise InvalidInput(
            "expected the registry's host as images name it, without a path: for example ghcr.io, "
            "registry.example.com:5000, or docker.io for Docker Hub"
        )
    return registry_host(host)


def registry_of_image(image: str) -> str:
    """Spelled as by `registry_name`."""
    return registry_of(image.removeprefix("docker://")).lower()


def check_credentials(username: str, password: str) -> None:
    """Raises: InvalidInput."""
    if not 0 < len(username) <= _USERNAME_CHARS_MAX or not username.isprintable() or ":" in username:
        raise InvalidInput(f"a user name has 1 to {_USERNAME_CHARS_MAX} printable characters, and no colon")
    if not 0 < len(password.encode()) <= PASSWORD_BYTES_MAX:
        raise InvalidInput(f"the password is empty, or has more than {PASSWORD_BYTES_MAX // 1024} KB")


def require_lasting(registry: str, username: str, password: str) -> None:
    """Nodes would prefer a password that has expired to their credential helper. Raises: InvalidInput."""
    is_ecr = username == "AWS" and ".ecr." in f".{registry}"
    if is_ecr or username in _SHORT_LIVED_USERS or (registry == "ghcr.io" and password.startswith("ghs_")):
        raise InvalidInput(
            f"this password for {registry} expires within hours, and a node could then pull no image, as after the "
            "loss of another; use a lasting one, or give the nodes a credential helper such as ecr-login "
            "(`encamp help containers`). If a scheduled command renews this login in time, add -renewed"
        )


def takes_login(driver: str, config: Mapping[str, Any]) -> bool:
    """Whether a task may pull an image, and has no credentials of its own."""
    if driver not in CONTAINER_DRIVERS or not isinstance(config.get("image"), str):
        return False
    if (
        config.get("load")
        or config.get("pull_policy") == "never"
        or config["image"].startswith(UPLOAD_SCHEME)
    ):
        return False
    auth = config.get("auth")
    blocks = auth if isinstance(auth, list | tuple) else [auth]
    return not any(
        isinstance(block, dict) and (block.get("username") or block.get("password")) for block in blocks
    )


def with_credentials(config: dict[str, Any], credentials: RegistryCredentials | None) -> dict[str, Any]:
    """The driver's configuration with an `auth` block.

    An interpolated name may lead to another registry than the job shows, which must not get the password.
    """
    if credentials is None or registry_of_image(str(config.get("image"))) != credentials.registry:
        return config
    return config | {"auth": credentials.auth_block()}


def preferring_local_image(driver: str, config: dict[str, Any]) -> dict[str, Any]:
    """The driver's configuration for a start that pulls only an image that the node lacks."""
    policy = {"pull_policy": "missing"} if driver == "docker" else {}
    return config | policy | {"force_pull": False}
