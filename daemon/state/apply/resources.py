"""Apply: the objects of plain resources, which nothing else in the state depends on. Pure."""

from typing import Any

from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.resources import PLAIN_COMMANDS, PlainCommands


def _declare(table: str, commands: PlainCommands) -> None:
    @applies(commands.put)
    def apply_put(draft: Draft, command: Any) -> None:
        draft.upsert(draft.tables.stored[table].rows, command.row)

    @applies(commands.delete)
    def apply_delete(draft: Draft, command: Any) -> None:
        draft.remove(draft.tables.stored[table].rows, command.name)


for _table, _commands in PLAIN_COMMANDS.items():
    _declare(_table, _commands)
