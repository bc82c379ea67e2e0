"""Messages about the credentials for image registries. Pure."""

from typing import ClassVar

from daemon.api.access import Filtered, InNamespace, OwnNode
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.templates import TaskQuery
from daemon.model.security.registry_login import RegistryCredentials, RegistryLogin


class RegistryLoginRequest(Write, frozen=True, kw_only=True):
    """Store or replace the credentials of the request's namespace for a registry."""

    registry: str
    username: str
    password: str
    #: the password may be one that expires soon, because the caller replaces it in time.
    is_renewed: bool = False

    newer: ClassVar[dict[str, int]] = {"is_renewed": 7}

    def __repr__(self) -> str:
        """Without the password."""
        return f"RegistryLoginRequest({self.registry})"


class RegistryLogoutRequest(Write, frozen=True, kw_only=True):
    """Delete them."""

    registry: str


class RegistryLoginListResponse(Answer, frozen=True, kw_only=True):
    """By namespace and registry, without passwords."""

    logins: tuple[RegistryLogin, ...] = ()


class RegistryCredentialsResponse(Answer, frozen=True, kw_only=True):
    """None: the namespace has none for the registry of the task's image."""

    credentials: RegistryCredentials | None = None


# fmt: off
REGISTRY_LOGIN = Operation(
    "Registry.Login", RegistryLoginRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job"), http="PUT /v1/registry/login")
REGISTRY_LOGOUT = Operation(
    "Registry.Logout", RegistryLogoutRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job"), http="DELETE /v1/registry/login")
REGISTRY_LIST = Operation(
    "Registry.List", Query, RegistryLoginListResponse, Kind.READ,
    needs=Filtered("register-job"), http="GET /v1/registry/logins")
NODE_REGISTRY_CREDENTIALS = Operation(
    "Node.RegistryCredentials", TaskQuery, RegistryCredentialsResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
