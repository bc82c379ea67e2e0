"""Which backups freeze their tasks, with which other nodes, and what happens if they cannot. Pure."""

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.storage.backup_policy import DEFAULT_FREEZE_NS
from daemon.model.storage.volume import READY, DynamicVolume, VolumeOperation
from daemon.server.controllers.volumes.migrations import jobs_of
from daemon.server.controllers.volumes.moves import backed_up_together
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.server.controllers.volumes.rules import STEPS_WITH_STOP
from daemon.state.state import State

ADVICE = "To stop the tasks for each backup instead, set `stop_tasks` in its `backup`"
_LEVEL = VolumeOperation.newer["max_freeze_ns"]


def _can_freeze(state: State, volume: DynamicVolume) -> bool:
    node = state.node(volume.node_id)
    return node is not None and min(node.feature_level, state.feature_level) >= _LEVEL


def _all_freeze(state: State, volumes: Sequence[DynamicVolume]) -> bool:
    return all(each.backup and each.backup.freezes and _can_freeze(state, each) for each in volumes)


def may_stop(volumes: Sequence[DynamicVolume]) -> bool:
    return any(volume.backup and volume.backup.may_stop for volume in volumes)


def with_other_nodes(state: State, volumes: list[DynamicVolume]) -> list[DynamicVolume]:
    """The volumes of one node, followed by those that their spread projects write on other nodes.

    A node that is away must not keep the others from their backups, and is left out.
    """
    if not _all_freeze(state, volumes):
        return volumes
    found = {volume.key: volume for volume in volumes}
    for job in jobs_of(state, volumes):
        if not job.is_project or job.colocate:
            continue
        written = (each for each in state.volumes.of_job(job) if job.id in state.volumes.bound_jobs(each))
        for volume in written:
            if volume.key in found or volume.backup is None:
                continue
            others = backed_up_together(state, volume)
            if _all_freeze(state, others) and all(_is_readable(state, each) for each in others):
                found |= {each.key: each for each in others}
    return list(found.values())


def restored_together(state: State, volumes: list[DynamicVolume]) -> list[DynamicVolume]:
    """Like `with_other_nodes`, where one switch can replace them all. It knows the volumes by their names."""
    found = with_other_nodes(state, volumes)
    has_namesakes = len({volume.name for volume in found}) < len(found)
    return volumes if has_namesakes or out_of_reach(state, volumes[0]) else found


def _is_readable(state: State, volume: DynamicVolume) -> bool:
    return volume.status == READY and not out_of_reach(state, volume)


def with_method(state: State, volumes: Sequence[DynamicVolume], backup: VolumeOperation) -> VolumeOperation:
    """The backup with its freeze, if it has no stop and a volume needs one. Raises: Conflict."""
    policies = [volume.backup for volume in volumes if volume.backup is not None]
    if backup.steps == STEPS_WITH_STOP or not any(policy.freezes for policy in policies):
        return backup
    if all(_can_freeze(state, volume) for volume in volumes):
        bounds = (policy.max_freeze_ns for policy in policies if policy.max_freeze_ns is not None)
        return replace(backup, max_freeze_ns=min(bounds, default=DEFAULT_FREEZE_NS))
    why = "no task can be frozen until its node and all servers are upgraded"
    if may_stop(volumes):
        return replace(backup, steps=STEPS_WITH_STOP)
    if not all(policy.is_own_block for policy in policies):
        raise Conflict(f"{why}. {ADVICE}")
    # an upgrade ends no backups, and such a block has worked so until now
    return replace(backup, warning=f"the files are read while they change, so they may be unusable: {why}")


def with_stop(record: DynamicVolume, why: str, now_ns: int) -> DynamicVolume:
    """A record of a backup that could not freeze, at the first step of one with a stop."""
    return record.operating(
        steps=STEPS_WITH_STOP,
        max_freeze_ns=0,
        is_step_done=False,
        warning=f"the tasks were stopped, because they could not be frozen: {why}",
        modify_time_ns=now_ns,
    )
