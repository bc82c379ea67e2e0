"""Commands about auth methods and binding rules. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.login import BindingRule, SealedAuthMethod
from daemon.state.commands.base import Command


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
