"""A purge stops the job gracefully first, and a shutdown delay can be cut short."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.server.endpoints.jobs.lifecycle import PURGE_WAIT_S
from tests.support.serverkit import make_job
from tests.support.virtual_time import monotonic


async def running(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job())
    [alloc] = kit.live("web")
    await kit.report(node, alloc, ClientStatus.RUNNING)
    return node, alloc, kit.server.context.state


async def stop(kit, **options):
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", **options))


async def test_the_job_stays_until_its_tasks_have_ended_whoever_leads(kit):
    node, alloc, state = await running(kit)
    await stop(kit, purge=True)
    asked = state.alloc(alloc.id)
    assert state.job("default", "web").stop and asked.server_terminal
    assert not asked.desired_transition.no_shutdown_delay
    await kit.server.without_services(lambda: asyncio.sleep(0))
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    await kit.until("the purge", lambda: state.job("default", "web") is None, 1)
    assert not kit.allocs("web") and not len(state.table("purges"))


async def test_the_response_comes_as_soon_as_the_job_is_gone(kit):
    node, alloc, state = await running(kit)
    began_s, purging = monotonic(), asyncio.ensure_future(stop(kit, purge=True))
    await kit.until("the stop", lambda: not kit.live("web"))
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    await purging
    assert state.job("default", "web") is None and monotonic() - began_s < 1


async def test_a_lost_node_does_not_hold_up_a_purge(kit):
    _, _, state = await running(kit)
    await stop(kit, purge=True)
    await kit.until("the purge", lambda: state.job("default", "web") is None)


async def test_a_job_that_is_submitted_again_is_not_purged(kit):
    node, alloc, state = await running(kit)
    await stop(kit, purge=True)
    await kit.run_and_settle(make_job())
    await stop(kit)
    await kit.until("the stop", lambda: not kit.live("web"))
    for each in kit.allocs("web"):
        await kit.report(node, each, ClientStatus.COMPLETE)
    await asyncio.sleep(PURGE_WAIT_S)
    assert state.alloc(alloc.id) is not None


async def test_tasks_that_never_end_can_be_killed(kit):
    _, _, state = await running(kit)
    await stop(kit)
    await stop(kit, purge=True, no_shutdown_delay=True)
    assert state.job("default", "web") is None


@pytest.mark.parametrize("whole_job", [True, False])
async def test_the_node_is_told_to_end_a_delay_that_has_begun(kit, whole_job):
    _, alloc, state = await running(kit)
    await stop(kit)
    [before] = await kit.until("the stop", lambda: not kit.live("web") and kit.allocs("web"))
    if whole_job:
        await stop(kit, no_shutdown_delay=True)
    else:
        await kit.call(api.ALLOC_STOP, api.AllocStopRequest(id=alloc.id, no_shutdown_delay=True))
    after = state.alloc(alloc.id)
    assert after.desired_transition.no_shutdown_delay and after.alloc_modify_index > before.alloc_modify_index
