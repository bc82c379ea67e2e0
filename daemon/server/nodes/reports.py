"""Prepares a node's reports for the log: converts their times, and drops those that contain nothing new. Pure.

Theory: a node's clock may be wrong, or may have been changed. So each report contains the time of the node's clock when
it was sent. Its difference to the cluster's time is subtracted from all times in the report. A restarted agent reports
all that it knows; what the servers know already must not change the time at which an allocation was modified.
"""

from collections.abc import Callable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.monitoring.condition import Condition
from daemon.model.networking.service import ServiceInstance
from daemon.model.tasks import TaskState
from daemon.server.clock import Clock
from daemon.state.calendar import Calendar
from daemon.state.state import State

#: smaller differences are ignored: a message needs some time, and clocks differ a little.
SLACK_NS = 2 * NS_PER_S


def with_cluster_times(update: Allocation, sent_at_ns: int, clock: Clock, calendar: Calendar) -> Allocation:
    """Convert an update. `sent_at_ns`: the node's clock when it was sent."""
    ahead_ns = sent_at_ns - clock.now_ns()
    if abs(ahead_ns) <= SLACK_NS:
        return update
    if abs(sent_at_ns - clock.wall_ns()) > SLACK_NS:
        return _moved(update, lambda time_ns: time_ns - ahead_ns)
    # the node has the time of day, which has been ahead by other amounts before
    now_ns = clock.now_ns()
    if abs(calendar.ahead_ns(now_ns) - ahead_ns) > SLACK_NS:
        calendar = calendar.since(now_ns, ahead_ns)
    return _moved(update, calendar.time_ns)


def _moved(update: Allocation, convert: Callable[[int], int]) -> Allocation:
    health = update.deployment_status
    if health is not None:
        health = replace(health, timestamp_ns=_moment(health.timestamp_ns, convert))
    states = {name: _state(state, convert) for name, state in update.task_states.items()}
    condition = _condition(update.condition, convert) if update.condition is not None else None
    return replace(update, deployment_status=health, task_states=states, condition=condition)


def _condition(condition: Condition, convert: Callable[[int], int]) -> Condition:
    crash = condition.crash
    if crash is not None:
        crash = replace(crash, restarted_at_ns=_moment(crash.restarted_at_ns, convert))
    stop = condition.stop
    if stop is not None:
        stop = replace(stop, until_ns=_moment(stop.until_ns, convert))
    return replace(
        condition,
        since_ns=_moment(condition.since_ns, convert),
        started_at_ns=_moment(condition.started_at_ns, convert),
        running_since_ns=_moment(condition.running_since_ns, convert),
        crash=crash,
        stop=stop,
    )


def _state(state: TaskState, convert: Callable[[int], int]) -> TaskState:
    return replace(
        state,
        started_at_ns=_moment(state.started_at_ns, convert),
        finished_at_ns=_moment(state.finished_at_ns, convert),
        last_restart_ns=_moment(state.last_restart_ns, convert),
        events=tuple(replace(event, time_ns=_moment(event.time_ns, convert)) for event in state.events),
    )


def _moment(time_ns: int, convert: Callable[[int], int]) -> int:
    """Convert one time. 0 means never, and stays 0."""
    return max(1, convert(time_ns)) if time_ns else 0


def is_unchanged(
    state: State,
    stored: Allocation,
    update: Allocation,
    services: tuple[ServiceInstance, ...] | None = None,
) -> bool:
    """True when the update contains nothing new. `stored`: the allocation in the state, without its task states.
    `services`: None when it has none."""
    if (
        services is not None
        and not stored.client_terminal
        and not _same(state.services.of_alloc(stored.id), services)
    ):
        return False
    if (stored.client_status, stored.client_description) != (update.client_status, update.client_description):
        return False
    if update.client_status in (ClientStatus.COMPLETE, ClientStatus.FAILED):
        return True  # with the end, a node has reported everything
    if stored.condition != update.condition:
        return False
    told, known = update.deployment_status, stored.deployment_status
    if stored.away_since_ns or (told is not None and (known is None or told.healthy != known.healthy)):
        return False
    whole = state.alloc(stored.id)
    return whole is not None and whole.task_states == update.task_states


def _same(stored: tuple[ServiceInstance, ...], told: tuple[ServiceInstance, ...]) -> bool:
    plain = {
        each.id: replace(each, pass_time_ns=0, is_standby=False, create_index=0, modify_index=0)
        for each in stored
    }
    return plain == {each.id: each for each in told}
