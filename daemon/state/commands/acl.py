"""Commands about policies, roles, tokens, auth methods and binding rules. Pure."""

from typing import ClassVar

from daemon.model.acl import AclRole, ParsedPolicy, Sealed, SealedToken
from daemon.model.login import BindingRule, SealedAuthMethod
from daemon.state.commands.base import Command


class PolicyPut(Command, frozen=True, kw_only=True):
    """Create or replace a policy."""

    since: ClassVar[int] = 3

    policy: ParsedPolicy


class RolePut(Command, frozen=True, kw_only=True):
    """Create a role, or replace one. `is_update`: it must still exist."""

    since: ClassVar[int] = 3

    role: AclRole
    is_update: bool = False


class TokenPut(Command, frozen=True, kw_only=True):
    """Create a token, or replace one. `is_update`: it must still exist."""

    since: ClassVar[int] = 3

    token: SealedToken
    is_update: bool = False
    #: for a bootstrap: the reset index, which is 0 the first time.
    reset_index: int | None = None


class AclDelete(Command, frozen=True, kw_only=True):
    """Remove rows that nothing depends on from a table of access control."""

    since: ClassVar[int] = 3

    table: str
    keys: tuple[str, ...]


class SecretsReseal(Command, frozen=True, kw_only=True):
    """Replace secrets by the same ones under a newer root key: table, key, old and new ciphertext."""

    since: ClassVar[int] = 3

    secrets: tuple[tuple[str, str, Sealed, Sealed], ...]


class AuthMethodPut(Command, frozen=True, kw_only=True):
    """Create or replace an auth method."""

    since: ClassVar[int] = 3

    method: SealedAuthMethod


class AuthMethodDelete(Command, frozen=True, kw_only=True):
    """Remove an auth method with its binding rules."""

    since: ClassVar[int] = 3

    name: str


class BindingRulePut(Command, frozen=True, kw_only=True):
    """Create a binding rule, or replace one. `is_update`: it must still exist."""

    since: ClassVar[int] = 3

    rule: BindingRule
    is_update: bool = False
