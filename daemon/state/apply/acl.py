"""Apply: policies, roles, tokens, auth methods and binding rules. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.security.acl import Bootstrapped, Sealed, already_bootstrapped
from daemon.state.acl import AclTables
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.acl import (
    AclDelete,
    AuthMethodDelete,
    AuthMethodPut,
    BindingRulePut,
    PolicyPut,
    RolePut,
    SecretsReseal,
    TokenPut,
)


@applies(PolicyPut)
def apply_policy(draft: Draft, command: PolicyPut) -> None:
    """Create or replace a policy."""
    draft.upsert(draft.tables.policies, command.policy)


def detach_policies(draft: Draft, namespace: str) -> None:
    """Detach policies from the jobs of a deleted namespace. They stay, because tokens and roles may have them too."""
    rows = draft.tables.policies
    for policy in sorted(rows.values(), key=lambda each: each.name):
        if policy.job_acl is not None and policy.job_acl.namespace == namespace:
            draft.upsert(rows, replace(policy, job_acl=None))


@applies(RolePut)
def apply_role(draft: Draft, command: RolePut) -> None:
    """Create or replace a role, unless another one has its name."""
    role = command.role
    other = AclTables(draft.tables).role_named(role.name)
    if command.is_update and role.id not in draft.tables.roles:
        draft.changes.result = NotFound(f"ACL role not found: {role.id!r}")
    elif other is not None and other.id != role.id:
        draft.changes.result = Conflict(f"a role with the name {role.name!r} already exists: {other.id}")
    else:
        draft.upsert(draft.tables.roles, role)


@applies(TokenPut)
def apply_token(draft: Draft, command: TokenPut) -> None:
    """Create or replace a token."""
    draft.changes.result = _token_fault(draft, command) or key_fault(draft, command.token.secret)
    if draft.changes.result is None:
        draft.upsert(draft.tables.tokens, command.token)
        if command.reset_index is not None:
            draft.upsert(draft.tables.bootstrapped, Bootstrapped())


def _token_fault(draft: Draft, command: TokenPut) -> EncampError | None:
    token, acl = command.token, AclTables(draft.tables)
    if command.reset_index not in (None, acl.reset_index):
        return already_bootstrapped(acl.reset_index)
    if command.is_update and token.accessor_id not in acl.tokens:
        return NotFound(f"ACL token not found: {token.accessor_id!r}")
    other = acl.tokens.with_hash(token.hash)
    if other is not None and other.accessor_id != token.accessor_id:
        return Conflict("another token has this secret; use a random one")
    return None


def key_fault(draft: Draft, *secrets: Sealed | None) -> EncampError | None:
    """Why secrets cannot be stored: the root key of one was removed since it was encrypted."""
    if all(secret is None or secret.key_id in draft.tables.root_keys for secret in secrets):
        return None
    return Unavailable("the key of this secret was replaced meanwhile; try again", retry_after_s=0)


@applies(AclDelete)
def apply_delete(draft: Draft, command: AclDelete) -> None:
    """Remove rows. Links to them stay, and grant nothing."""
    for key in command.keys:
        draft.remove(draft.tables.stored[command.table].rows, key)


@applies(SecretsReseal)
def apply_reseal(draft: Draft, command: SecretsReseal) -> None:
    """Replace ciphertext. The content is the same, so the rows keep their indexes."""
    for name, key, old, new in command.secrets:
        table = draft.tables.stored[name].rows
        row = table.get(key)
        if row is not None and row.secret == old and key_fault(draft, new) is None:
            draft.put(table, replace(row, secret=new))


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
    draft.remove_where(draft.tables.binding_rules, lambda rule: rule.auth_method == command.name)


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
