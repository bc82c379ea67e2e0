"""Commands about certificate authorities. Their keys are encrypted before they are proposed. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.authority import Authority
from daemon.state.commands.base import Command


class AuthorityPut(Command, frozen=True, kw_only=True):
    """Create or replace an authority, if the stored one still has its `modify_index`; 0: there must be none."""

    since: ClassVar[int] = 3

    authority: Authority
