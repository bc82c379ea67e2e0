"""Commands about variables. Their items are encrypted before they are proposed. Pure."""

from daemon.model.security.variable import RootKey, SealedVariable, VariableLock
from daemon.state.commands.base import Command


class VariablePut(Command, frozen=True, kw_only=True):
    """Insert or replace a variable. Its indexes, times and lock are set when the entry is applied."""

    variable: SealedVariable
    #: the jobs that may read it stay as they are stored.
    keeps_jobs: bool = False
    #: the write fails unless this is the variable's modify_index; 0: it must not exist; -1: whatever it is.
    check_index: int = -1
    #: the lock that the writer holds; "": none.
    lock_id: str = ""


class VariableDelete(Command, frozen=True, kw_only=True):
    """Remove a variable. An unknown one is no error."""

    namespace: str
    path: str
    check_index: int = -1
    lock_id: str = ""


class VariableAcquire(Command, frozen=True, kw_only=True):
    """Lock a variable. An unknown one is created without items."""

    namespace: str
    path: str
    lock: VariableLock
    #: has the ciphertext that replaces the stored one; None: the items stay.
    items: SealedVariable | None = None


class VariableRelease(Command, frozen=True, kw_only=True):
    """Unlock a variable. `expired`: its holder did not renew the lock in time."""

    namespace: str
    path: str
    lock_id: str
    expired: bool = False


class RootKeysPut(Command, frozen=True, kw_only=True):
    """Replace all root keys, if they are still those of `before_index`."""

    keys: tuple[RootKey, ...]
    #: index of the last change of the root keys that the writer knew.
    before_index: int


class VariablesReseal(Command, frozen=True, kw_only=True):
    """Replace the ciphertext of variables after a change of the root key. One that was written meanwhile stays."""

    variables: tuple[SealedVariable, ...]
