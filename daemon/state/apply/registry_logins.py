"""Apply: the credentials for image registries. Pure."""

from msgspec.structs import replace

from daemon.model.errors import InvalidInput, NotFound
from daemon.model.scopes import DEFAULT
from daemon.model.security.registry_login import LOGINS_MAX, login_key
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.registry_logins import RegistryLoginDelete, RegistryLoginPut


@applies(RegistryLoginPut)
def apply_put(draft: Draft, command: RegistryLoginPut) -> None:
    """Store a login in a namespace that exists and has room for it."""
    tables, login = draft.tables, command.login
    others = {row.key for row in tables.registry_logins.values() if row.namespace == login.namespace} - {
        login.key
    }
    if login.namespace != DEFAULT and login.namespace not in tables.namespaces:
        draft.changes.result = NotFound(
            f"there is no namespace {login.namespace!r}; `encamp namespace list` lists them"
        )
    elif len(others) >= LOGINS_MAX:
        draft.changes.result = InvalidInput(
            f"a namespace has at most {LOGINS_MAX} logins; `encamp registry logout` deletes one"
        )
    elif fault := key_fault(draft, login.secret):
        draft.changes.result = fault
    else:
        draft.upsert(tables.registry_logins, replace(login, modify_time_ns=draft.day_ns))


@applies(RegistryLoginDelete)
def apply_delete(draft: Draft, command: RegistryLoginDelete) -> None:
    """Remove a login."""
    if not draft.remove(draft.tables.registry_logins, login_key(command.namespace, command.registry)):
        draft.changes.result = NotFound(
            f"the namespace {command.namespace!r} has no login for {command.registry}; "
            "`encamp registry list` lists those that it has"
        )
