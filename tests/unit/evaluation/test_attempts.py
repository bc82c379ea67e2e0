"""Attempts of one evaluation: a service with a scripted pool in place of processes, and a log that applies at once."""

import asyncio

import msgspec
import pytest

from daemon.model.enums import EvalStatus, JobType, Trigger
from daemon.model.scheduling.plan import Attempt, EvalInput
from daemon.scheduler.schedule import schedule
from daemon.state import commands as c
from tests.support.evalkit import World, stale, world
from tests.support.fleetkit import NOW, make_eval, make_group, make_job

__all__ = ["world"]


async def test_a_refused_plan_is_tried_again_on_a_state_as_new_as_the_refusal(world: World) -> None:
    world.node("a")
    seen: list[int] = []

    def answer(item: EvalInput, number: int) -> Attempt:
        if number == 1:
            seen.append(world.service.tracker.index)
            return stale(item, world.fleet())
        return schedule(item, world.fleet())

    pool, [evaluation] = await world.run(answer)
    assert [item.attempt for item in pool.inputs] == [1, 2]
    assert pool.inputs[1].index >= seen[0] > 0
    assert evaluation.placed and world.state.alloc_count == 1 and world.service.commits.conflicts == 1


@pytest.mark.parametrize(("kind", "attempts"), [(JobType.SERVICE, 5), (JobType.BATCH, 2)])
async def test_without_progress_it_fails_and_a_blocked_one_tries_again_later(
    world: World, kind: JobType, attempts: int
) -> None:
    world.node("a")
    pool, evaluations = await world.run(lambda item, _: stale(item, world.fleet()), type=kind)
    assert len(pool.inputs) == attempts
    [failed] = [e for e in evaluations if e.status == EvalStatus.FAILED]
    [blocked] = [e for e in evaluations if e.status == EvalStatus.BLOCKED]
    assert failed.blocked_eval == blocked.id and blocked.triggered_by == Trigger.MAX_PLAN_ATTEMPTS
    assert f"{attempts} attempts" in failed.status_description


async def test_attempts_that_bring_something_do_not_count(world: World) -> None:
    for name in "abcdefgh":
        world.node(name, cpu=1000)

    def answer(item: EvalInput, number: int) -> Attempt:
        """All nodes but one are out of date."""
        attempt = schedule(item, world.fleet())
        blocks = tuple(
            msgspec.structs.replace(
                block, node_epochs=tuple(e - (1 if i else 0) for i, e in enumerate(block.node_epochs))
            )
            for block in attempt.plan.blocks
        )
        return msgspec.structs.replace(attempt, plan=msgspec.structs.replace(attempt.plan, blocks=blocks))

    pool, [evaluation] = await world.run(answer, task_groups=(make_group(count=8, cpu=900),))
    assert len(pool.inputs) == 8 and evaluation.placed and world.state.alloc_count == 8


async def test_a_purged_job_makes_room_for_those_that_wait(world: World) -> None:
    """Its work is gone with it: no word of the node will tell of the room."""
    world.node("a", cpu=1000)
    await world.run(
        lambda item, _: schedule(item, world.fleet()), id="first", task_groups=(make_group(cpu=900),)
    )
    second = make_job(make_group(cpu=900), id="second")
    world.propose(c.JobRegister(time_ns=NOW, job=second, evaluation=make_eval(second, id="second")))
    async with asyncio.timeout(10):
        while not world.service.blocked.stats().captured:
            await asyncio.sleep(0)
        world.propose(c.JobDeregister(time_ns=NOW, namespace="default", job_id="first", purge=True))
        while not list(world.state.allocs_by_job("default", "second")):
            await asyncio.sleep(0)
