"""Times for people: answers contain the time of day where the state contains the cluster's time. Pure.

Theory: rows of the state have times of the cluster's clock, because delays and deadlines use them. As long as the
calendar has no steps, the two times are the same, and answers stay as they are. Rows of launches have the time of day
already, because cron uses it.
"""

from functools import cache
from typing import Any, get_args, get_type_hints

import msgspec
from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, RescheduleEvent
from daemon.model.job import Job, VersionTag
from daemon.model.monitoring.condition import Condition, Crash
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import DrainMetadata, DrainStrategy, Node, NodeEvent, NodeQuarantine
from daemon.model.releases.deployment import Deployment, GroupDeployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.rebalance import Rebalance
from daemon.model.scheduling.scaling import ScalingEvent
from daemon.model.scheduling.stops import StopRecord
from daemon.model.security.key import EnrolledKey
from daemon.model.security.variable import RootKey
from daemon.model.server import ServerHealth
from daemon.model.storage.upload import Upload
from daemon.model.storage.volume import VolumeOperation
from daemon.model.tasks import TaskEvent, TaskState
from daemon.state.calendar import Calendar

#: which fields of the state's structs contain the cluster's time.
MOMENTS: dict[type[msgspec.Struct], tuple[str, ...]] = {
    AllocBlock: ("create_time_ns",),
    AllocHealth: ("timestamp_ns",),
    Allocation: ("away_since_ns", "create_time_ns", "modify_time_ns"),
    Condition: ("since_ns", "started_at_ns", "running_since_ns"),
    Crash: ("restarted_at_ns",),
    Deployment: ("probation_until_ns", "create_time_ns", "modify_time_ns"),
    DrainMetadata: ("started_at_ns", "updated_at_ns"),
    DrainStrategy: ("started_at_ns", "force_deadline_ns"),
    EnrolledKey: ("enrolled_at_ns", "revoked_at_ns"),
    Evaluation: ("wait_until_ns", "create_time_ns", "modify_time_ns"),
    GroupDeployment: ("require_progress_by_ns",),
    Job: ("status_time_ns", "submit_time_ns"),
    Node: ("status_updated_at_ns", "pardoned_at_ns", "released_at_ns"),
    NodeEvent: ("timestamp_ns",),
    NodeQuarantine: ("since_ns",),
    Rebalance: ("modify_time_ns",),
    RescheduleEvent: ("reschedule_time_ns",),
    RootKey: ("create_time_ns", "signs_from_ns"),
    ScalingEvent: ("time_ns",),
    ServerHealth: ("stable_since_ns",),
    ServiceInstance: ("pass_time_ns",),
    StopRecord: ("until_ns", "started_at_ns"),
    TaskEvent: ("time_ns",),
    TaskState: ("last_restart_ns", "started_at_ns", "finished_at_ns"),
    Upload: ("unused_since_ns", "create_time_ns", "modify_time_ns"),
    VersionTag: ("tagged_time_ns",),
    VolumeOperation: ("modify_time_ns",),
}


def shown[T](value: T, calendar: Calendar) -> T:
    """The value with times of day; the same object if nothing changes."""
    return _shown(value, calendar) if calendar.steps else value


def _shown(value: Any, calendar: Calendar) -> Any:
    if isinstance(value, msgspec.Struct):
        kind, changes = type(value), {}
        for name in MOMENTS.get(kind, ()):
            time_ns = getattr(value, name)
            if ahead_ns := calendar.ahead_ns(time_ns) if time_ns else 0:
                changes[name] = time_ns + ahead_ns
        for name in _holders(kind):
            old = getattr(value, name)
            if old and (new := _shown(old, calendar)) is not old:
                changes[name] = new
        return replace(value, **changes) if changes else value
    if isinstance(value, tuple | list):
        items = [_shown(item, calendar) for item in value]
        is_same = all(new is old for new, old in zip(items, value, strict=True))
        return value if is_same else type(value)(items)
    if isinstance(value, dict):
        rows = {key: _shown(item, calendar) for key, item in value.items()}
        return value if all(rows[key] is value[key] for key in rows) else rows
    return value


@cache
def _holders(struct: type[msgspec.Struct]) -> tuple[str, ...]:
    """Fields of a struct that can contain structs with such times."""
    return tuple(name for name, hint in get_type_hints(struct).items() if _has_moments(hint, frozenset()))


def _has_moments(hint: Any, within: frozenset[Any]) -> bool:
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        if hint in MOMENTS:
            return True
        if hint in within:
            return False
        return any(_has_moments(inner, within | {hint}) for inner in get_type_hints(hint).values())
    return any(_has_moments(inner, within) for inner in get_args(hint))
