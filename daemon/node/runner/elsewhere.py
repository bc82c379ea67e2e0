"""Decides whether an allocation whose driver does not work should fail, so that another node runs it."""

from daemon.model.job import TaskGroup
from daemon.model.storage.local_data import writable_mounts
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.taskconfig import Placed

#: a container engine that restarts in this time moves nothing.
DRIVER_GRACE_S = 30.0


async def may_run_elsewhere(placed: Placed, deps: RunnerDeps) -> bool:
    """Whether a failure leads to a replacement that needs nothing from this node."""
    if not _has_reschedule_left(placed):
        return False
    groups = placed.job.task_groups if placed.job.colocate else (placed.group,)
    for group in groups:
        if _declares_node_data(group):
            return False
        # every Compose service has this key, but only some images have a volume
        if group.keep_anonymous_volumes and await deps.volumes.has_anonymous(placed.alloc, group.name):
            return False
    return True


def _has_reschedule_left(placed: Placed) -> bool:
    """It also counts replacements before the policy's interval, so it errs on the side of staying."""
    policy = placed.group.reschedule_policy
    if policy is None:
        return False
    tracker = placed.alloc.reschedule_tracker
    used = len(tracker.events) if tracker is not None else 0
    return policy.unlimited or used < policy.attempts


def _declares_node_data(group: TaskGroup) -> bool:
    host_volumes = [volume for volume in group.volumes.values() if volume.type != "csi"]
    has_own_volume = any(volume.sticky or not volume.read_only for volume in host_volumes)
    writes_host_paths = group.sticky_node or bool(writable_mounts(group))
    return has_own_volume or writes_host_paths or group.ephemeral_disk.is_inherited
