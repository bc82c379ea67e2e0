"""Apply: variables, their locks, and the root keys that encrypt them. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, EncampError, NotFound, Unavailable
from daemon.model.scopes import DEFAULT
from daemon.model.security.variable import SealedVariable, index_of
from daemon.state.acl import AclTables
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.ingress import forget_certificates
from daemon.state.commands import variables as vc


@applies(vc.VariablePut)
def apply_put(draft: Draft, command: vc.VariablePut) -> None:
    """Write a variable, if nobody else has changed or locked it."""
    variable = command.variable
    before = draft.tables.variables.get(variable.key)
    fault = (
        _unknown_namespace(draft, variable.namespace)
        or _fault(before, variable.path, command.check_index, command.lock_id)
        or _replaced_key(draft, variable)
    )
    if fault is not None:
        draft.changes.result = fault
        return
    if command.keeps_jobs and before is not None:
        variable = replace(variable, jobs=before.jobs)
    draft.put_variable(replace(variable, lock=before.lock if before is not None else None))


@applies(vc.VariableDelete)
def apply_delete(draft: Draft, command: vc.VariableDelete) -> None:
    """Remove a variable, if nobody else has changed or locked it."""
    before = draft.tables.variables.get((command.namespace, command.path))
    draft.changes.result = _fault(before, command.path, command.check_index, command.lock_id)
    if draft.changes.result is None and before is not None:
        draft.remove(draft.tables.variables, before.key)
        forget_certificates(draft, before.namespace, before.path)


@applies(vc.VariableAcquire)
def apply_acquire(draft: Draft, command: vc.VariableAcquire) -> None:
    """Lock a variable. Its items stay, unless the command has others."""
    key = (command.namespace, command.path)
    before = draft.tables.variables.get(key)
    fault = _unknown_namespace(draft, command.namespace) or _fault(before, command.path, -1, "")
    if fault is None and command.items is not None:
        fault = _replaced_key(draft, command.items)
    if fault is not None:
        draft.changes.result = fault
        return
    variable = before or SealedVariable(namespace=command.namespace, path=command.path)
    if command.items is not None:
        variable = replace(variable, key_id=command.items.key_id, data=command.items.data)
    draft.put_variable(replace(variable, lock=command.lock))


@applies(vc.VariableRelease)
def apply_release(draft: Draft, command: vc.VariableRelease) -> None:
    """Unlock a variable."""
    before = draft.tables.variables.get((command.namespace, command.path))
    if before is None or before.lock is None or before.lock.id != command.lock_id:
        draft.changes.result = NotFound(f"this lock on the variable {command.path!r} is not held any more")
        return
    draft.put_variable(replace(before, lock=None))


@applies(vc.RootKeysPut)
def apply_root_keys(draft: Draft, command: vc.RootKeysPut) -> None:
    """Replace the root keys, unless somebody else did so first, or a variable or token still needs one of them."""
    kept = {key.id for key in command.keys}
    used = {each.key_id for each in draft.tables.variables.values() if each.data}
    used |= {secret.key_id for _, _, secret in AclTables(draft.tables).secrets()}
    if index_of(draft.tables.root_keys.values()) != command.before_index or not used <= kept:
        draft.changes.result = Conflict(
            "the root keys, or the variables that need them, have changed meanwhile"
        )
        return
    draft.set_root_keys(command.keys)


@applies(vc.VariablesReseal)
def apply_reseal(draft: Draft, command: vc.VariablesReseal) -> None:
    """Replace ciphertext. The content is the same, so the variables keep their indexes."""
    for variable in command.variables:
        stored = draft.tables.variables.get(variable.key)
        is_same = stored is not None and stored.modify_index == variable.modify_index
        if stored is not None and is_same and variable.key_id in draft.tables.root_keys:
            draft.tables.variables.put(
                variable.key, replace(stored, key_id=variable.key_id, data=variable.data)
            )
            draft.written.add("variables")


def _replaced_key(draft: Draft, variable: SealedVariable) -> EncampError | None:
    if variable.key_id in draft.tables.root_keys:
        return None
    return Unavailable("the key of this variable was replaced meanwhile; try again", retry_after_s=0)


def _unknown_namespace(draft: Draft, namespace: str) -> EncampError | None:
    if namespace == DEFAULT or draft.tables.namespaces.get(namespace) is not None:
        return None
    return NotFound(f"there is no namespace {namespace!r}")


def _fault(before: SealedVariable | None, path: str, check_index: int, lock_id: str) -> Conflict | None:
    """Why a variable cannot be written; None: it can."""
    held = before.lock.id if before is not None and before.lock is not None else ""
    if held != lock_id:
        if not held:
            return Conflict(f"this lock on the variable {path!r} is not held any more")
        return Conflict(f"the variable {path!r} is locked; only the holder of the lock can change it")
    index = before.modify_index if before is not None else 0
    if check_index in (-1, index):
        return None
    if not index:
        return Conflict(f"the variable {path!r} does not exist, so its index is not {check_index}", index=0)
    if check_index == 0:
        return Conflict(
            f"the variable {path!r} exists already, with index {index}; -force replaces it", index=index
        )
    return Conflict(
        f"the variable {path!r} was changed meanwhile: its index is {index}, not {check_index}", index=index
    )
