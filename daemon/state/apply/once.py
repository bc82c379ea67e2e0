"""Apply: a client's write takes effect once, and never after a later write of the same client. Pure."""

from collections.abc import Callable
from typing import Any

from daemon.model.write import WriteId
from daemon.state.apply.draft import Draft
from daemon.state.commands.base import Command
from daemon.state.write_table import outcome


def apply_once(draft: Draft, command: Command, write: WriteId, rule: Callable[[Draft, Any], None]) -> None:
    """Apply a command by its rule, unless its write is a copy or too old; the result says which."""
    writes = draft.tables.writes
    draft.changes.result = writes.fault(write)
    if draft.changes.result is None:
        rule(draft, command)
        writes.put(outcome(write, draft.index, command, draft.changes.result))
