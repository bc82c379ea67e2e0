"""Messages about variables and the keys that encrypt them. Pure."""

from daemon.api.access import Filtered, InCluster, OnVariable
from daemon.api.base import Answer, Empty, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.security.variable import RootKey, Variable, VariableLock, VariableStub


class VariableListResponse(Answer, frozen=True, kw_only=True):
    """Variables without their items, by namespace and path."""

    variables: tuple[VariableStub, ...] = ()


class VariableGetRequest(Query, frozen=True, kw_only=True):
    """Read one variable."""

    path: str


class VariableGetResponse(Answer, frozen=True, kw_only=True):
    """None: it does not exist."""

    variable: Variable | None = None


class VariablePutRequest(Write, frozen=True, kw_only=True):
    """Insert or replace a variable, with all of its items."""

    path: str
    items: dict[str, str] = {}
    jobs: tuple[str, ...] = ()
    #: the stored `jobs` stay: the client does not know that field.
    keeps_jobs: bool = False
    #: its modify_index must be this; 0: it must not exist; -1: whatever it is.
    check_index: int = -1
    #: the lock that the writer holds.
    lock_id: str = ""

    def __repr__(self) -> str:
        """Without the values."""
        return f"VariablePutRequest({self.namespace}, {self.path}, {len(self.items)} items)"


class VariableWriteResponse(Answer, frozen=True, kw_only=True):
    """The variable after a write, without its items. None: it was deleted since."""

    variable: VariableStub | None = None


class VariableDeleteRequest(Write, frozen=True, kw_only=True):
    """Remove a variable."""

    path: str
    check_index: int = -1
    lock_id: str = ""


class VariableAcquireRequest(Write, frozen=True, kw_only=True):
    """Lock a variable. The holder chooses a random id for the lock."""

    path: str
    lock: VariableLock
    #: they replace the variable's items, if the lock is acquired; empty: its items stay.
    items: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the values."""
        return f"VariableAcquireRequest({self.namespace}, {self.path}, {len(self.items)} items)"


class VariableReleaseRequest(Write, frozen=True, kw_only=True):
    """Unlock a variable."""

    path: str
    lock_id: str


class VariableRenewRequest(Query, frozen=True, kw_only=True):
    """Keep a lock for another ttl."""

    path: str
    lock_id: str


class RootKeyListRequest(Query, frozen=True, kw_only=True):
    """List the root keys. `ensure`: the leader creates the first key, if there is none yet."""

    ensure: bool = False


class RootKeyListResponse(Answer, frozen=True, kw_only=True):
    """The newest one first: it encrypts. Without the keys themselves."""

    keys: tuple[RootKey, ...] = ()
    #: how many variables each has encrypted.
    variables: dict[str, int] = {}


class IssuerResponse(Answer, frozen=True, kw_only=True):
    """The servers' `oidc_issuer`; "" if they have none."""

    issuer: str = ""


# fmt: off
VARIABLE_LIST = Operation(
    "Variables.List", Query, VariableListResponse, Kind.READ, needs=Filtered("list-variables"), http="GET /v1/vars")
VARIABLE_GET = Operation(
    "Variables.Read", VariableGetRequest, VariableGetResponse, Kind.READ,
    needs=OnVariable("read-variables"), http="GET /v1/var/{path}")
VARIABLE_PUT = Operation(
    "Variables.Apply", VariablePutRequest, VariableWriteResponse, Kind.WRITE,
    needs=OnVariable("write-variables"), http="PUT /v1/var/{path}")
VARIABLE_DELETE = Operation(
    "Variables.Delete", VariableDeleteRequest, Empty, Kind.WRITE,
    needs=OnVariable("destroy-variables"), http="DELETE /v1/var/{path}")
VARIABLE_ACQUIRE = Operation(
    "Variables.AcquireLock", VariableAcquireRequest, VariableWriteResponse, Kind.WRITE,
    needs=OnVariable("write-variables"), http="PUT /v1/var/{path}?lock-acquire")
VARIABLE_RELEASE = Operation(
    "Variables.ReleaseLock", VariableReleaseRequest, VariableWriteResponse, Kind.WRITE,
    needs=OnVariable("write-variables"), http="PUT /v1/var/{path}?lock-release")
VARIABLE_RENEW = Operation(
    "Variables.RenewLock", VariableRenewRequest, VariableWriteResponse, Kind.LEADER_READ,
    needs=OnVariable("write-variables"), http="PUT /v1/var/{path}?lock-renew")
ROOT_KEY_LIST = Operation(
    "Keyring.List", RootKeyListRequest, RootKeyListResponse, Kind.READ,
    needs=InCluster("keyring:read"), http="GET /v1/operator/keyring/keys")
ISSUER_GET = Operation(
    "Keyring.GetConfig", Query, IssuerResponse, Kind.READ,
    needs=InCluster("status:read"), http="GET /.well-known/openid-configuration")
ROOT_KEY_REMOVE = Operation(
    "Keyring.Delete", IdWrite, Empty, Kind.WRITE,
    needs=InCluster("keyring:delete"), http="DELETE /v1/operator/keyring/key/{id}")
ROOT_KEY_ROTATE = Operation(
    "Keyring.Rotate", Write, Empty, Kind.WRITE,
    needs=InCluster("keyring:rotate"), http="PUT /v1/operator/keyring/rotate")
