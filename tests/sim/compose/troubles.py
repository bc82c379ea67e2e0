"""Releases in which a deadline passes. Each gets the `Developer`, after release 0 has been deployed."""

import asyncio
from collections.abc import Callable
from math import inf
from typing import NamedTuple

from daemon.api import catalog as api
from daemon.model.policies import SECOND
from plugins.driver import ExitResult
from tests.sim.compose.developer import PROBATION_S, PROGRESS_DEADLINE_S, USUAL_S
from tests.sim.compose.project import NAME, Program, release_of

_HEALTHY_DEADLINE_S = 300
#: a little longer than the progress deadline.
_LONG_S = PROGRESS_DEADLINE_S + 60
#: for the deadlines that a Compose file or a command sets.
_SHORT_S = 60
_START_PERIOD_S = _HEALTHY_DEADLINE_S + 60

# ---- stops ----


async def busy_worker(user):
    """Its job lasts longer than the progress deadline. The release does not wait for it."""
    _occupy_worker(user, _LONG_S)
    await user.ship()
    await user.expect("successful", USUAL_S)
    await asyncio.sleep(_LONG_S)
    await user.expect_running(1)


async def rollback_behind_a_busy_worker(user):
    """Its job lasts longer than the progress deadline of the rollback."""
    worker = _occupy_worker(user, _LONG_S + _SHORT_S)
    await user.ship(web=Program(start_s=inf))
    await user.expect("failed", user.project.start_period_s + USUAL_S)
    await asyncio.sleep(worker.works_until_s - user.observer.now_s)
    await _expect_rollback(user)


async def stuck_worker(user):
    """It ignores its signal."""
    _occupy_worker(user, inf)
    await user.ship()
    await user.expect("successful", _SHORT_S + USUAL_S)
    await user.expect_running(1)


async def drain_of_a_busy_worker(user):
    """The drain's deadline passes during a release."""
    worker = _occupy_worker(user, 3 * _SHORT_S)
    node_id = user.node_of_task(worker).identity.node_id
    await user.ship()
    with user.timeline.during("drain", NAME):
        spec = api.DrainSpec(deadline_ns=_SHORT_S * SECOND)
        await user.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, drain_spec=spec))
        # the database waits for the worker
        await asyncio.sleep(4 * _SHORT_S)
        if any(task.is_running for task in worker.machine.tasks.values()) and not user.delay_s:
            user.world.violated(f"{worker.machine.name} still has work after the deadline of its drain")
        await user.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, mark_eligible=True))
    await user.outcome(_LONG_S + USUAL_S)


def _occupy_worker(user, duration_s):
    [worker] = user.containers("worker")
    worker.works_until_s = user.observer.now_s + duration_s
    return worker


# ---- starts ----


async def slow_start(user):
    """It needs longer than the usual healthy deadline, as its `start_period` allows."""
    # its healthcheck then passes before the next check of its port
    start_s = _START_PERIOD_S - 27
    await user.ship(web=Program(start_s=start_s))
    await user.expect("successful", user.project.replicas * start_s + USUAL_S)
    await user.expect_running(1)


async def never_healthy(user):
    await user.ship(web=Program(start_s=inf))
    await user.expect("failed", user.project.start_period_s + USUAL_S)
    await _expect_rollback(user)


async def endless_pull(user):
    """No check ever runs, so only the deadlines of the deployment can end it."""
    await user.ship(web=Program(pull_s=10 * _LONG_S))
    await user.expect("failed", _LONG_S + USUAL_S)
    await _expect_rollback(user)


async def hanging_database(user):
    """The migration waits for it beyond the progress deadline."""
    [database] = user.containers("db")
    await asyncio.sleep(PROBATION_S)
    database.hang()
    await asyncio.sleep(_SHORT_S)
    await user.ship()
    await asyncio.sleep(_LONG_S)
    await user.expect_running(0)
    database.resume()
    await asyncio.sleep(_SHORT_S)
    await user.outcome(USUAL_S)


# ---- crashes ----


async def crashes_on_probation(user):
    await _crash_after_success(user, delay_s=PROBATION_S / 2)
    await _expect_failure_on_probation(user)


async def crash_without_restart(user):
    """With `restart: no`, the first crash is final."""
    await user.ship(web=Program(run_s=_SHORT_S, exit_code=1))
    await user.expect("successful", USUAL_S)
    user.checker.must_serve = False
    await _expect_failure_on_probation(user)


async def crashes_after_probation(user):
    await _crash_after_success(user, delay_s=PROBATION_S + 10 + user.delay_s)
    await asyncio.sleep(_SHORT_S)
    await user.expect("successful", 0)
    await user.expect_running(1)


async def _crash_after_success(user, delay_s):
    await user.ship()
    await user.expect("successful", USUAL_S)
    await asyncio.sleep(delay_s)
    user.checker.must_serve = False
    for _ in range(3):
        for task in sorted(user.containers("web"), key=lambda task: task.config.alloc_name)[:1]:
            task.end(ExitResult(exit_code=1))
        await asyncio.sleep(5)


async def _expect_failure_on_probation(user):
    await asyncio.sleep(_SHORT_S)
    await user.expect("failed", 0)
    await _expect_rollback(user)


async def _expect_rollback(user):
    """The routed service has failed. Its settings decide whether the old image returns."""
    project = user.project
    if project.failure_action != "pause" and not project.protects_uploads:
        await user.expect_running(0)
        return
    await asyncio.sleep(_SHORT_S)
    restarted = [task for task in user.containers("web") if task.started_s > user.shipped_s]
    if any(release_of(task) == 0 for task in restarted) and not user.checker.had_upheaval:
        user.world.violated("release 1 was rolled back, although the Compose file forbids that")


# ---- migrations ----


async def long_migration(user):
    """Without a timeout, it has no deadline."""
    await user.ship(migration=Program(run_s=_LONG_S))
    await user.expect("successful", _LONG_S + USUAL_S + (_LONG_S if user.delay_s else 0))
    await user.expect_running(1)


async def migration_past_its_timeout(user):
    """It is left running, and the services keep their version."""
    await user.ship(migration=Program(run_s=3 * _SHORT_S))
    await user.expect("failed", _SHORT_S + USUAL_S)
    await asyncio.sleep(2 * _SHORT_S + 10)
    await user.expect_running(0)


async def release_during_a_migration(user):
    """The second release waits for it beyond the progress deadline."""
    await user.ship(migration=Program(run_s=_LONG_S + _SHORT_S))
    await asyncio.sleep(_SHORT_S / 2)
    await user.ship()
    await user.expect("successful", _LONG_S + _SHORT_S + USUAL_S)
    await user.expect_running(2)


async def failed_migration(user):
    await user.ship(migration=Program(run_s=20, exit_code=1))
    await user.expect("failed", USUAL_S)
    await user.expect_running(0)


class Trouble(NamedTuple):
    tell: Callable
    #: about when its deadline passes.
    deadline_s: float
    #: the fields of the project that it needs.
    settings: dict


TROUBLES = (
    Trouble(busy_worker, PROGRESS_DEADLINE_S + 10, {}),
    Trouble(stuck_worker, _SHORT_S + 10, {"stop_grace_period_s": _SHORT_S}),
    Trouble(drain_of_a_busy_worker, _SHORT_S, {}),
    Trouble(slow_start, _HEALTHY_DEADLINE_S + 10, {"start_period_s": _START_PERIOD_S}),
    Trouble(never_healthy, 50, {}),
    Trouble(endless_pull, _HEALTHY_DEADLINE_S + 10, {}),
    Trouble(hanging_database, PROBATION_S + _SHORT_S + PROGRESS_DEADLINE_S, {}),
    Trouble(crashes_on_probation, PROBATION_S, {}),
    Trouble(crash_without_restart, _SHORT_S + 15, {"restart": "no"}),
    Trouble(crashes_after_probation, PROBATION_S + 30, {}),
    Trouble(long_migration, PROGRESS_DEADLINE_S, {}),
    Trouble(migration_past_its_timeout, _SHORT_S, {"migration_timeout_s": _SHORT_S}),
    Trouble(failed_migration, 20, {}),
    Trouble(release_during_a_migration, PROGRESS_DEADLINE_S + _SHORT_S / 2, {}),
    Trouble(rollback_behind_a_busy_worker, PROGRESS_DEADLINE_S + _SHORT_S, {"failure_action": "rollback"}),
)
