"""Apply: auth methods and binding rules. Pure."""

from __future__ import annotations

from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.login import AuthMethodDelete, AuthMethodPut, BindingRulePut


@applies(AuthMethodPut)
def apply_method(draft: Draft, command: AuthMethodPut) -> None:
    """Create or replace an auth method. Only one can be the default."""
    method, methods = command.method, draft.tables.auth_methods
    other = next((each.name for each in methods.values() if each.default and each.name != method.name), "")
    draft.changes.result = key_fault(draft, method.secret)
    if method.default and other:
        draft.changes.result = Conflict(
            f"the auth method {other!r} is the default already; "
            f"run `encamp acl auth-method update -default=false {other}` first"
        )
    if draft.changes.result is None:
        draft.upsert(methods, method)


@applies(AuthMethodDelete)
def apply_method_delete(draft: Draft, command: AuthMethodDelete) -> None:
    """Remove an auth method with its rules: a later method of the same name must not inherit them."""
    draft.remove(draft.tables.auth_methods, command.name)
    rules = draft.tables.binding_rules
    for id_ in sorted(rule.id for rule in rules.values() if rule.auth_method == command.name):
        draft.remove(rules, id_)


@applies(BindingRulePut)
def apply_rule(draft: Draft, command: BindingRulePut) -> None:
    """Create or replace a rule of an auth method that exists."""
    rule = command.rule
    if command.is_update and rule.id not in draft.tables.binding_rules:
        draft.changes.result = NotFound(f"ACL binding rule not found: {rule.id!r}")
    elif rule.auth_method not in draft.tables.auth_methods:
        draft.changes.result = InvalidInput(f"ACL auth method not found: {rule.auth_method!r}")
    else:
        draft.upsert(draft.tables.binding_rules, rule)
