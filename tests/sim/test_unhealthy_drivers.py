"""Updates while the container engine of one node is down."""

import asyncio
from dataclasses import replace

import pytest
from msgspec import structs

from daemon.api import catalog as api
from daemon.model.policies import EphemeralDisk
from tests.sim.mixed.applications import Application, as_system_job, service_job
from tests.sim.mixed.story import story
from tests.sim.test_routed_system_jobs import begin_as_system_job

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=3, start_s=4, deadline_s=120, auto_revert=True)


async def set_eligibility_of_others(user, task, eligibility):
    for node in user.cluster.nodes:
        if node.machine is not task.machine:
            request = api.NodeEligibilityRequest(node_id=node.identity.node_id, eligibility=eligibility)
            await user.call(api.NODE_ELIGIBILITY, request)


async def reasons(user):
    return "\n".join((await user.why()).groups[0].lines)


@pytest.mark.parametrize("responds", [True, False])
@story(SHOP)
async def test_a_system_job_updates_the_instance_of_such_a_node_later(user, responds):
    await begin_as_system_job(user, service_job(SHOP))
    *others, stranded = user.tasks
    stranded.machine.engine_hangs = True
    if not responds:
        await user.hang(stranded)
    await asyncio.sleep(90)
    await user.run_job(
        as_system_job(service_job(replace(SHOP, release=1, max_parallel=1 if responds else 2)))
    )
    await user.until_deployed()
    assert stranded.is_running
    assert not any(task.is_running for task in others)
    why = await user.why()
    assert (why.health, why.groups[0].unavailable) == ("degraded", 1)
    assert f"is unhealthy on node {stranded.machine.name}" in await reasons(user)
    stranded.machine.engine_hangs = False
    await user.until_gone([stranded])
    await user.until(lambda: len(user.reached()) == len(others) + 1)


@story(replace(SHOP, count=1))
async def test_a_replacement_leaves_a_node_that_cannot_stop_its_predecessor(user):
    [old] = user.tasks
    await set_eligibility_of_others(user, old, "ineligible")
    old.machine.supervisor_is_away = True
    await user.deploy(user.app)
    await asyncio.sleep(2)
    await set_eligibility_of_others(user, old, "eligible")
    await user.until_deployed()
    [new] = user.reached()
    assert new.machine is not old.machine
    assert any("is unhealthy on the node" in failure.message for failure in (await user.why()).failures)


@story(replace(SHOP, count=1))
async def test_a_replacement_that_inherits_data_waits_and_says_why(user):
    def version(release):
        job = service_job(replace(user.app, release=release))
        group = structs.replace(job.task_groups[0], ephemeral_disk=EphemeralDisk(sticky=True))
        return structs.replace(job, task_groups=(group,))

    await user.run_job(version(1))
    await user.until_deployed()
    [old] = user.tasks
    old.machine.supervisor_is_away = True
    await user.run_job(version(2))
    await asyncio.sleep(100)
    assert "driver mock_driver is unhealthy" in await reasons(user)
    old.machine.supervisor_is_away = False
    await user.until_deployed()
    [new] = user.reached()
    assert new.machine is old.machine
