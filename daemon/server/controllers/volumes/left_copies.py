"""Lets the copies that a move has left behind take the place of volumes whose node is lost. Pure.

Theory: each volume gets its newest data. The copies of one move are from one moment and on one node, so they return in
one switch. The other volumes of their application follow them there when they are restored.
"""

from collections.abc import Collection

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.storage.volume import READY, DynamicVolume
from daemon.server.controllers.volumes.moves import backed_up_together, require_idle, together
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.state.state import State


def switch_to_copies(
    state: State, volume: DynamicVolume, excluded: Collection[str]
) -> tuple[DynamicVolume, ...]:
    """The records of the switch: each volume, followed by its copy. Raises: Conflict."""
    if not out_of_reach(state, volume):
        raise Conflict(f'volume "{volume.name}" was not restored, because its node is up')
    linked = [each for each in together(state, volume)[0] if each.name not in excluded]
    newer = [(each, copy) for each in linked for copy in _newer_copies(state, each)]
    if not newer:
        raise Conflict(f'no move has left a copy of volume "{volume.name}" that is newer than its backup')
    newest = max((copy for _, copy in newer), key=lambda copy: copy.moved_ns)
    pairs = [
        (each, copy)
        for each, copy in newer
        if (copy.node_id, copy.moved_ns) == (newest.node_id, newest.moved_ns)
    ]
    node = state.node(newest.node_id)
    if node is not None and node.feature_level < DynamicVolume.newer["reinstated_from"]:
        raise Conflict(f'node {node.name} has the newest copy of volume "{volume.name}"; upgrade it first')
    names = {each.name for each, _ in pairs}
    for each, _ in pairs:
        require_idle(state, each, needs_data=False)
        _require_one_moment(state, each, newest.moved_ns, {*names, *excluded})
    return tuple(record for each, copy in pairs for record in (each, _reinstated(copy, each)))


def _newer_copies(state: State, volume: DynamicVolume) -> list[DynamicVolume]:
    backup_ns = _last_backup_ns(state, volume)
    copies = (each for each in state.volumes.all() if each.is_copy_of(volume) and each.moved_ns > backup_ns)
    return [copy for copy in copies if copy.state == READY and not out_of_reach(state, copy)]


def _last_backup_ns(state: State, volume: DynamicVolume) -> int:
    row = stored_repository(state, volume)
    return row.newest_ns if row is not None else 0


def _require_one_moment(state: State, volume: DynamicVolume, moved_ns: int, settled: Collection[str]) -> None:
    """A database must not get its files from the move, and its log from an earlier backup. Raises: Conflict."""
    for other in backed_up_together(state, volume) if volume.backup else ():
        if other.name not in settled and 0 < _last_backup_ns(state, other) < moved_ns:
            raise Conflict(
                f'volume "{volume.name}" is backed up together with "{other.name}", which has no copy of the same '
                f"move. To take the other copies all the same, add `-exclude {other.name}`, and then repeat the "
                "command without it"
            )


def _reinstated(copy: DynamicVolume, volume: DynamicVolume) -> DynamicVolume:
    """The copy with what was declared since the move."""
    return replace(
        copy,
        superseded_by="",
        moved_ns=0,
        reinstated_from=copy.superseded_by,
        capabilities=volume.capabilities,
        constraints=volume.constraints,
        mounted_at=volume.mounted_at,
    )
