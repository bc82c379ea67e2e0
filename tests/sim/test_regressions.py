"""Instances that were judged healthy, and begin to fail before their deployment has ended."""

import asyncio
from dataclasses import replace

import pytest
from msgspec import structs

from daemon.api import catalog as api
from daemon.model.policies import ReschedulePolicy, RestartPolicy
from plugins.driver import ExitResult
from tests.sim.mixed.applications import Application, as_system_job, service_job
from tests.sim.mixed.story import story
from tests.sim.test_routed_system_jobs import begin_as_system_job

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=2, start_s=15, deadline_s=60, auto_revert=True)


async def break_an_updated_instance(user):
    """Deploy. The first new instance hangs while the last one starts. Returns it and the deployment's id."""
    old = user.tasks
    await user.deploy(user.app)
    await user.until_gone(old)
    first = next(task for task in user.tasks if task.responds)
    await user.hang(first)
    await asyncio.sleep(25)
    return first, (await user.latest_deployment(user.app)).id


async def deployment_of(user, deployment_id):
    return (await user.call(api.DEPLOYMENT_GET, api.IdQuery(id=deployment_id))).deployment


@story(SHOP)
async def test_a_deployment_waits_until_the_instance_recovers(user):
    first, deployment_id = await break_an_updated_instance(user)
    assert (await deployment_of(user, deployment_id)).status == "running"
    why = await user.why()
    assert "which is not available" in why.waits[0]
    assert why.groups[0].unavailable == 1
    first.resume()
    await asyncio.sleep(10)
    assert (await deployment_of(user, deployment_id)).status == "successful"
    assert (await user.why()).groups[0].unavailable == 0


@story(SHOP)
async def test_a_deployment_fails_and_reverts_if_the_instance_does_not_recover(user):
    first, deployment_id = await break_an_updated_instance(user)
    await user.until_gone([first])
    failed = await deployment_of(user, deployment_id)
    assert failed.status == "failed"
    assert "has not recovered within its healthy_deadline of 60 s; reverting" in failed.status_description
    await user.until_deployed()
    assert len(user.reached()) == 2


@pytest.mark.parametrize(("crashes", "status"), [(1, "successful"), (5, "failed")])
@story(SHOP)
async def test_an_instance_that_works_only_between_its_crashes_fails_the_deployment(user, crashes, status):
    first, deployment_id = await break_an_updated_instance(user)
    for _ in range(crashes):
        for task in user.tasks:
            if task.config.alloc_id == first.config.alloc_id:
                task.end(ExitResult(exit_code=1))
        await asyncio.sleep(28)
    await asyncio.sleep(10)
    assert (await deployment_of(user, deployment_id)).status == status


@story(SHOP)
async def test_the_deployment_of_a_system_job_waits_too(user):
    await begin_as_system_job(user, service_job(SHOP))
    old = user.tasks
    await user.run_job(as_system_job(service_job(replace(SHOP, release=1))))
    await user.until_gone(old)
    first = next(task for task in user.tasks if task.responds)
    await user.hang(first)
    await asyncio.sleep(40)
    assert (await user.latest_deployment(SHOP)).status == "running"
    first.resume()
    await user.until_deployed()


@story(replace(SHOP, count=11, max_parallel=6))
async def test_one_failing_instance_does_not_hold_back_a_large_group(user):
    _, deployment_id = await break_an_updated_instance(user)
    assert (await deployment_of(user, deployment_id)).status == "successful"


@story(replace(SHOP, health_check="task_states"))
async def test_checks_do_not_count_if_the_update_block_ignores_them(user):
    _, deployment_id = await break_an_updated_instance(user)
    assert (await deployment_of(user, deployment_id)).status == "successful"


@pytest.mark.parametrize("recovers", [True, False])
@story(SHOP)
async def test_canaries_promote_themselves_only_while_all_of_them_work(user, recovers):
    stable = user.tasks
    await user.deploy(SHOP, canaries=2, auto_promote=True, auto_revert=False)
    await user.until(lambda: len(user.tasks) == 4)
    early, late = (task for task in user.tasks if task not in stable)
    await user.hang(late)
    await asyncio.sleep(20)
    await user.hang(early)
    late.resume()
    await asyncio.sleep(15)
    assert (await user.latest_deployment(SHOP)).needs_promotion
    if recovers:
        early.resume()
    await user.until_deployed("successful" if recovers else "failed")
    assert user.fewest == 2


@story(SHOP)
async def test_a_server_that_exits_with_0_at_once_does_not_replace_all_instances(user):
    def version(release):
        job = service_job(replace(SHOP, release=release))
        return structs.replace(job, task_groups=(structs.replace(job.task_groups[0], may_complete=True),))

    await user.run_job(version(1))
    await user.until_deployed()
    await user.run_job(version(2))
    seen = set(user.tasks)
    for _ in range(2):
        await user.until(lambda: set(user.tasks) - seen)
        deployment = await user.latest_deployment(SHOP)
        [new] = set(user.tasks) - seen
        new.end(ExitResult())
    await asyncio.sleep(5)
    assert "reverting" in (await deployment_of(user, deployment.id)).status_description
    await user.until_deployed()
    assert (user.fewest, len(user.reached())) == (1, 2)


@story(SHOP)
async def test_a_deployment_fails_once_it_lacks_only_instances_that_nothing_replaces(user):
    job = service_job(replace(SHOP, release=1, auto_revert=False))
    group = structs.replace(
        job.task_groups[0],
        restart_policy=RestartPolicy(attempts=0),
        reschedule_policy=ReschedulePolicy(unlimited=False, attempts=0),
    )
    old = user.tasks
    await user.run_job(structs.replace(job, task_groups=(group,)))
    await user.until_gone(old)
    next(task for task in user.tasks if task.responds).end(ExitResult(exit_code=1))
    await asyncio.sleep(5)
    assert (await user.latest_deployment(SHOP)).status == "running"
    await asyncio.sleep(20)
    assert "allows no further replacement" in (await user.latest_deployment(SHOP)).status_description


@story(replace(SHOP, count=3, start_s=4))
async def test_a_deployment_stops_no_further_instance_between_the_crashes_of_the_new_ones(user):
    old = user.tasks
    await user.deploy(user.app)
    await asyncio.sleep(2)
    deployment_id = (await user.latest_deployment(SHOP)).id
    while (deployment := await deployment_of(user, deployment_id)).active:
        for task in user.tasks:
            if task not in old and user.observer.now_s > task.started_s + 14:
                task.end(ExitResult(exit_code=1))
        await asyncio.sleep(1)
    assert deployment.status == "failed"
    assert any(task.responds for task in old)


@story(replace(SHOP, count=3, deadline_s=200))
async def test_an_old_instance_that_fails_keeps_its_version_while_the_new_one_has_never_worked(user):
    job = service_job(user.app)
    group = structs.replace(job.task_groups[0], restart_policy=RestartPolicy(attempts=0))
    await user.run_job(structs.replace(job, task_groups=(group,)))
    await user.until_deployed()
    await user.deploy(user.app, is_broken=True)
    await asyncio.sleep(20)
    user.reached()[0].end(ExitResult(exit_code=1))
    await asyncio.sleep(40)
    assert len(user.reached()) == 2


@story(replace(SHOP, count=3, deadline_s=200))
async def test_an_old_instance_that_is_lost_keeps_its_version_too(user):
    await user.deploy(user.app, is_broken=True)
    await asyncio.sleep(20)
    ingress = user.cluster.nodes[0].machine
    next(task for task in user.reached() if task.machine is not ingress).machine.kill(power_cut=True)
    await asyncio.sleep(90)
    assert len(user.reached()) == 2


@story(replace(SHOP, auto_revert=False, deadline_s=20))
async def test_a_retry_does_not_wait_for_the_restart_of_a_task_that_has_never_started(user):
    job = service_job(replace(user.app, release=1))
    [task] = job.task_groups[0].tasks
    config = task.config | {"start_error": "no such image", "start_error_recoverable": True}
    group = structs.replace(
        job.task_groups[0],
        tasks=(structs.replace(task, config=config),),
        restart_policy=RestartPolicy(attempts=9),
    )
    job = structs.replace(job, task_groups=(structs.replace(group, count=1),))
    await user.run_job(job)
    await user.until_deployed("failed")
    await user.run_job(job)
    await asyncio.sleep(3)
    assert (await user.latest_deployment(SHOP)).status == "running"
