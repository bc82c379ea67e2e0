"""Commands about policies, roles, tokens, auth methods and binding rules. Pure."""

from daemon.model.security.acl import AclRole, ParsedPolicy, Sealed, SealedToken
from daemon.model.security.login import BindingRule, SealedAuthMethod
from daemon.state.commands.base import Command


class PolicyPut(Command, frozen=True, kw_only=True):
    """Create or replace a policy."""

    policy: ParsedPolicy


class RolePut(Command, frozen=True, kw_only=True):
    """Create a role, or replace one. `is_update`: it must still exist."""

    role: AclRole
    is_update: bool = False


class TokenPut(Command, frozen=True, kw_only=True):
    """Create a token, or replace one. `is_update`: it must still exist."""

    token: SealedToken
    is_update: bool = False
    #: for a bootstrap: the reset index, which is 0 the first time.
    reset_index: int | None = None


class AclDelete(Command, frozen=True, kw_only=True):
    """Remove rows that nothing depends on from a table of access control."""

    table: str
    keys: tuple[str, ...]


class SecretsReseal(Command, frozen=True, kw_only=True):
    """Replace secrets by the same ones under a newer root key: table, key, old and new ciphertext."""

    secrets: tuple[tuple[str, str, Sealed, Sealed], ...]


class AuthMethodPut(Command, frozen=True, kw_only=True):
    """Create or replace an auth method."""

    method: SealedAuthMethod


class AuthMethodDelete(Command, frozen=True, kw_only=True):
    """Remove an auth method with its binding rules."""

    name: str


class BindingRulePut(Command, frozen=True, kw_only=True):
    """Create a binding rule, or replace one. `is_update`: it must still exist."""

    rule: BindingRule
    is_update: bool = False
