"""Draws what happens in a run of the mixed plan.

Theory: the schedule follows from the seed alone, and names instances by their index. So a change of encamp's timing or
ids leaves it as it is. Each action has its own random stream, so adding one leaves the others as they are, too. Most
actions of a run concern one application, because faults hide where two features meet.
"""

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from tests.sim.mixed import failures, operations
from tests.sim.mixed.applications import APPLICATIONS, Application

#: when actions begin. The applications have started before that.
_FIRST_S = 45.0
_LAST_S = 150.0

_ALL = APPLICATIONS
_STATEFUL = [app for app in _ALL if app.volume_names]
_STATELESS = [app for app in _ALL if not app.volume_names]
_WITH_VARIABLE = [app for app in _ALL if app.has_variable]
_WITH_PRESTART = [app for app in _ALL if app.has_prestart]
_AUTOSCALED = [app for app in _ALL if app.is_autoscaled]
_NO_APPLICATION = [None]

#: the action, how often it happens in an average run, and the applications that it can concern.
_ACTIONS = (
    (operations.deploy, 0.4, _ALL),
    (operations.deploy_start_first, 0.2, _STATELESS),
    (operations.failing_version, 0.3, _ALL),
    (operations.canary, 0.7, _STATELESS),
    (operations.promote_canary, 0.2, _STATELESS),
    (operations.fail_canary, 0.2, _STATELESS),
    (operations.revert, 0.2, _ALL),
    (operations.edit_route, 0.2, _STATELESS),
    (operations.scale, 0.4, _STATELESS),
    (operations.autoscale, 0.3, _AUTOSCALED),
    (operations.restart, 0.4, _ALL),
    (operations.change_variable, 0.2, _WITH_VARIABLE),
    (operations.alloc_stop, 0.4, _ALL),
    (operations.drain, 0.8, _ALL),
    (operations.drain_with_deadline, 0.2, _ALL),
    (operations.rebalance, 0.4, _NO_APPLICATION),
    (operations.move, 0.4, _STATEFUL),
    (operations.backup, 0.8, _STATEFUL),
    (operations.restore, 0.3, _STATEFUL),
    (operations.quota, 0.2, _NO_APPLICATION),
    (operations.competing_job, 0.4, _NO_APPLICATION),
    (operations.periodic, 0.2, _NO_APPLICATION),
    (failures.hang, 1.0, _ALL),
    (failures.crash, 0.3, _ALL),
    (failures.hang_prestart, 0.3, _WITH_PRESTART),
    (failures.purge_variable, 0.6, _WITH_VARIABLE),
)
#: only some runs have these, because several guarantees can be checked only in a calm cluster.
_MACHINE_FAULTS = (
    (failures.brief_fault, 1.5, _NO_APPLICATION),
    (failures.cut_power, 0.4, _ALL),
    (failures.cut_all_power, 0.2, _NO_APPLICATION),
    (failures.kill_agent, 0.4, _ALL),
    (failures.lose_quorum, 0.5, _ALL),
    (failures.force_restore, 0.3, _STATEFUL),
)
_SHARE_WITH_MACHINE_FAULTS = 0.4
_SHARE_IN_FOCUS = 0.6
_REPEATS_MAX = 3


class Draw(NamedTuple):
    """An action with its parameters."""

    time_s: float
    action: Callable
    app: Application | None
    duration_s: float
    #: chooses an instance or a count.
    number: int
    #: chooses between the two variants of the action.
    option: bool

    @property
    def name(self):
        return self.action.__name__.replace("_", "-")


def draw_schedule(seed):
    random = Random(f"{seed} schedule")
    focus = random.choice(APPLICATIONS)
    actions = _ACTIONS
    if random.random() < _SHARE_WITH_MACHINE_FAULTS:
        actions += _MACHINE_FAULTS
    draws = []
    for action, frequency, apps in actions:
        stream = Random(f"{seed} {action.__name__}")
        for _ in range(_REPEATS_MAX):
            if stream.random() < frequency / _REPEATS_MAX:
                draws.append(_draw(stream, action, apps, focus))
    return sorted(draws, key=lambda draw: draw.time_s)


def _draw(random, action, apps, focus):
    app = random.choice(apps)
    if focus in apps and random.random() < _SHARE_IN_FOCUS:
        app = focus
    return Draw(
        time_s=random.uniform(_FIRST_S, _LAST_S),
        action=action,
        app=app,
        # usually long enough for an alert to be due
        duration_s=random.choice((30.0, 120.0, 180.0, 180.0)),
        number=random.randrange(12),
        option=random.random() < 0.5,
    )
