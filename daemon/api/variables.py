"""Messages about variables and the keys that encrypt them. Pure."""

from __future__ import annotations

from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import operation
from daemon.model.variable import RootKey, Variable, VariableLock, VariableStub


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
    #: its modify_index must be this; 0: it must not exist; -1: whatever it is.
    check_index: int = -1
    #: the lock that the writer holds.
    lock_id: str = ""

    def __repr__(self) -> str:
        """Without the values."""
        return f"VariablePutRequest({self.namespace}, {self.path}, {len(self.items)} items)"


class VariableDeleteRequest(Write, frozen=True, kw_only=True):
    """Remove a variable."""

    path: str
    check_index: int = -1
    lock_id: str = ""


class VariableAcquireRequest(Write, frozen=True, kw_only=True):
    """Lock a variable. The holder chooses a random id for the lock."""

    path: str
    lock: VariableLock


class VariableReleaseRequest(Write, frozen=True, kw_only=True):
    """Unlock a variable."""

    path: str
    lock_id: str


class VariableRenewRequest(Query, frozen=True, kw_only=True):
    """Keep a lock for another ttl."""

    path: str
    lock_id: str


class RootKeyListResponse(Answer, frozen=True, kw_only=True):
    """The newest one first: it encrypts. Without the keys themselves."""

    keys: tuple[RootKey, ...] = ()
    #: how many variables each has encrypted.
    variables: dict[str, int] = {}


class RootKeyRotateRequest(Write, frozen=True, kw_only=True):
    """Encrypt all variables with a new key."""


VARIABLE_LIST = operation("Variables.List", Query, VariableListResponse)
VARIABLE_GET = operation("Variables.Read", VariableGetRequest, VariableGetResponse, full_access=True)
VARIABLE_PUT = operation("Variables.Apply", VariablePutRequest, Empty, write=True)
VARIABLE_DELETE = operation("Variables.Delete", VariableDeleteRequest, Empty, write=True)
VARIABLE_ACQUIRE = operation("Variables.AcquireLock", VariableAcquireRequest, Empty, write=True)
VARIABLE_RELEASE = operation("Variables.ReleaseLock", VariableReleaseRequest, Empty, write=True)
VARIABLE_RENEW = operation(
    "Variables.RenewLock", VariableRenewRequest, Empty, full_access=True, stale_ok=False
)
ROOT_KEY_LIST = operation("Keyring.List", Query, RootKeyListResponse)


class RootKeyRemoveRequest(Write, frozen=True, kw_only=True):
    """Forget an old key."""

    id: str


ROOT_KEY_REMOVE = operation("Keyring.Delete", RootKeyRemoveRequest, Empty, write=True)
ROOT_KEY_ROTATE = operation("Keyring.Rotate", RootKeyRotateRequest, Empty, write=True)
