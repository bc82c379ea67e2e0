"""Begins or cancels a backup, restore or move of a volume, after its questions.

Theory: each change is one call. The servers do the work and the volume's page only reads, so a reload repeats nothing.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from daemon.api.operation import Operation
from daemon.api.volume_data import VOLUME_BACKUP, VOLUME_CANCEL, VOLUME_MOVE, VOLUME_RESTORE
from daemon.api.volumes import VOLUME_GET, VolumeResponse
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict, EncampError
from tui.dialogs import Ask, Confirm
from tui.host import Host
from tui.targets import Target, named, qualified


class _Change(NamedTuple):
    question: str
    method: Operation[Any, Any]
    fields: Mapping[str, Any]


async def change_volume(app: Host, action_id: str, target: Target) -> bool:
    """Returns whether the servers have accepted a change."""
    try:
        found = await app.runner.ask(VOLUME_GET, target["namespace"], id=target["volume"], allow_stale=False)
        change = await _PREPARE[action_id](app, target, found)
        if change is None:
            return False
        if not await app.push_screen_wait(Confirm(change.question)):
            return False
        await app.runner.ask(change.method, target["namespace"], id=target["volume"], **change.fields)
    except EncampError as error:
        app.toast(str(error), is_error=True)
        return False
    return True


def _with_companions(target: Target, found: VolumeResponse) -> str:
    names = ", ".join(
        qualified(name, target["namespace"]) for name in (found.volume.name, *found.backed_up_with)
    )
    return clean(f"{names} on node {target['node_name']}")


async def _back_up(app: Host, target: Target, found: VolumeResponse) -> _Change | None:
    question = (
        f"Back up {_with_companions(target, found)}?\n\nIf a backup block has stop_tasks, the tasks pause."
    )
    return _Change(question, VOLUME_BACKUP, {"with_companions": bool(found.backed_up_with)})


async def _restore(app: Host, target: Target, found: VolumeResponse) -> _Change | None:
    source = clean(target.get("snapshot_text", "the newest backup"))
    question = (
        f"Replace the data of {_with_companions(target, found)} with {source}?\n\n"
        "The tasks that use the data restart. The replaced data stays on the node until you delete it."
    )
    fields = {"snapshot": target.get("snapshot", ""), "with_companions": bool(found.backed_up_with)}
    return _Change(question, VOLUME_RESTORE, fields)


async def _move(app: Host, target: Target, found: VolumeResponse) -> _Change | None:
    what = clean(f"Move {named(target, 'name')} from node {target['node_name']}")
    node = await app.push_screen_wait(Ask(what, "The new node's name or id; empty for any suitable node", ""))
    if node is None:
        return None
    question = (
        f"{what} to {clean(node) or 'any suitable node'}?\n\n"
        "Its jobs and their other volumes move with it. The tasks stop while the last changes are copied."
    )
    return _Change(question, VOLUME_MOVE, {"node_id": node})


async def _cancel(app: Host, target: Target, found: VolumeResponse) -> _Change | None:
    volume = found.volume
    if volume.operation is None or not volume.step:
        raise Conflict(f'volume "{volume.name}" has no move, restore or backup in progress')
    return _Change(
        clean(f"Cancel the {volume.operation.kind} of {named(target, 'name')}?"), VOLUME_CANCEL, {}
    )


_PREPARE = {
    "back_up_volume": _back_up,
    "restore_volume": _restore,
    "move_volume": _move,
    "cancel_volume": _cancel,
}
