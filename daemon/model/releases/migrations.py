"""Migrations, which are the allocations of groups with `once`: their deadlines, and how they end. Pure.

Theory: a migration that is cut off may leave its work half done, and nobody knows how long it needs. So while it works,
only the deadlines that its file sets apply, and only a person stops it.
"""

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.job import TaskGroup
from daemon.model.monitoring.condition import Cause, Condition
from daemon.model.policies import UpdateStrategy
from daemon.model.runs.completion import did_its_work

#: a migration that runs for longer is an alert.
LONG_MIGRATION_NS = 1800 * NS_PER_S
_DEFAULTS = UpdateStrategy()


def has_healthy_deadline(group: TaskGroup) -> bool:
    """Whether its allocations are unhealthy when they are still at work after `healthy_deadline`."""
    rules = group.update or _DEFAULTS
    is_written = rules.has_written_deadline or rules.healthy_deadline_ns != _DEFAULTS.healthy_deadline_ns
    return is_written or not group.once


def has_progress_deadline(group: TaskGroup) -> bool:
    """Whether its deployment fails when it is still at work after `progress_deadline`."""
    rules = group.update or _DEFAULTS
    return has_healthy_deadline(group) or rules.progress_deadline_ns != _DEFAULTS.progress_deadline_ns


def is_at_work(alloc: Allocation, condition: Condition, now_ns: int) -> bool:
    """Whether a migration runs, or may have begun to. One that cannot start, or keeps crashing, has nothing to lose."""
    if alloc.terminal or alloc.desired_transition.migrate:
        return False
    if alloc.client_status is ClientStatus.PENDING and alloc.is_unhealthy:
        return False
    if condition.cause in (Cause.CRASH, Cause.MISSING_INPUT):
        return False
    crash = condition.crash
    return crash is None or not crash.is_repeated or now_ns >= crash.settled_at_ns


def was_stopped(alloc: Allocation) -> bool:
    """Whether `alloc stop` has ended a migration before its work was done, or is about to."""
    return alloc.desired_transition.migrate_disable_placement and not did_its_work(alloc)


def is_unfinished(alloc: Allocation) -> bool:
    """Whether a migration has ended in such a way that the next deployment must run it again."""
    return alloc.client_status is ClientStatus.FAILED or was_stopped(alloc)
