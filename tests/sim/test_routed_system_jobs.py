"""Planned work on a system job, whose number of instances follows from its nodes."""

import asyncio

import pytest
from msgspec import structs

from daemon.api import catalog as api
from daemon.model.job import VolumeMount, VolumeRequest
from daemon.model.policies import Constraint, RestartPolicy
from plugins.driver import ExitResult
from tests.sim.mixed.applications import as_system_job
from tests.sim.mixed.operator import Refused
from tests.sim.mixed.story import story
from tests.sim.test_route_handover import FATES, SHOP, expect_handover, group, job_of, with_front

pytestmark = pytest.mark.thorough


async def begin_as_system_job(user, job):
    await user.purge_job("shop")
    await user.until_gone(user.tasks)
    await asyncio.sleep(5)
    await user.run_job(as_system_job(job))
    await user.until_deployed()
    user.fewest = len(user.reached())


@pytest.mark.parametrize("fate", FATES)
@story(SHOP)
async def test_a_group_of_a_system_job_takes_over_when_it_works(user, fate):
    await begin_as_system_job(user, job_of(group()))
    await user.run_job(as_system_job(with_front(fate, is_broken=True)))
    await user.until_deployed("failed")
    assert "serves its routes" in (await user.why()).waits[0]
    await expect_handover(user, as_system_job(with_front(fate)))


def on_nodes(pattern, **changes):
    constraint = Constraint(l_target="${node.unique.name}", operand="regexp", r_target=pattern)
    return structs.replace(job_of(group(**changes)), constraints=(constraint,))


@pytest.mark.parametrize("target", ["node1", "node3"])
@pytest.mark.parametrize("release", [0, 1])
@story(SHOP)
async def test_a_system_job_leaves_its_nodes_when_the_remaining_ones_serve(user, target, release):
    await begin_as_system_job(user, on_nodes("node[12]"))
    typo = as_system_job(on_nodes("typo"))
    assert (await user.call(api.JOB_PLAN, api.JobPlanRequest(job=typo))).failed_tg_allocs
    await user.run_job(typo)
    await asyncio.sleep(20)
    assert user.fewest == 2
    await user.run_job(as_system_job(on_nodes(target, release=release)))
    await asyncio.sleep(40)
    assert [task.machine.name for task in user.tasks] == [target]
    assert user.fewest == 1


@story(SHOP)
async def test_the_only_instance_is_updated_after_those_on_new_nodes_serve(user):
    await begin_as_system_job(user, on_nodes("node1"))
    await user.run_job(as_system_job(on_nodes("node", release=1)))
    await user.until_deployed()
    assert len(user.reached()) == 3
    assert user.fewest == 1


@pytest.mark.parametrize("deploys", [False, True])
@story(SHOP)
async def test_the_nodes_take_turns_in_backups(user, deploys):
    def with_volume(release):
        plain = group(release=release)
        task = structs.replace(
            plain.tasks[0],
            volume_mounts=(VolumeMount(volume="data", destination="/cache"),),
        )
        volumes = {"data": VolumeRequest(name="data", source="data")}
        return job_of(structs.replace(plain, tasks=(task,), volumes=volumes))

    for node in user.cluster.nodes:
        await user._create_volume("data", node, "*/5 * * * *")
    await begin_as_system_job(user, with_volume(0))
    before = user.tasks
    await user.until(lambda: len(user.reached()) < 3)
    if deploys:
        await user.run_job(as_system_job(with_volume(1)))
    await user.until_gone(before)
    await asyncio.sleep(100)
    assert len(user.reached()) == 3
    assert user.fewest == 2


@story(SHOP)
async def test_a_restart_spares_the_last_instance_while_the_others_keep_failing(user):
    await begin_as_system_job(
        user, job_of(structs.replace(group(), restart_policy=RestartPolicy(attempts=0)))
    )
    survivor = user.tasks[0]

    def crash_others():
        for task in [task for task in user.tasks if task is not survivor]:
            task.end(ExitResult(exit_code=1))

    user.observer.on_sample.append(crash_others)
    await asyncio.sleep(60)
    with pytest.raises(Refused):
        await user.restart(SHOP, timeout_s=60)
    assert survivor.responds


@pytest.mark.parametrize("reschedule", [False, True])
@story(SHOP)
async def test_a_restart_takes_one_node_after_the_other(user, reschedule):
    await begin_as_system_job(user, job_of(group()))
    before = user.tasks
    await user.restart(SHOP, timeout_s=60, reschedule=reschedule)
    assert not any(task.is_running for task in before)
    assert user.fewest == 2


@story(SHOP)
async def test_drains_wait_for_the_instance_that_remains_unless_none_does(user):
    await begin_as_system_job(user, job_of(group()))
    await user.run_job(as_system_job(job_of(group(release=1))))
    await user.until(lambda: len(user.reached()) == 2)
    drained = user.reached()
    for task in drained:
        await user.drain(task)
    await user.until_gone(drained)
    assert user.fewest == 1
    await user.drain(user.tasks[0])
    await user.until_gone(user.tasks)
