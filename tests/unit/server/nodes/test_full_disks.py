"""A node that reports a full disk gets no new work, and loses none."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.node_list import node_stub
from daemon.cli.terminal.text import render
from daemon.cli.views.nodes import node_list, node_pairs
from daemon.model.enums import ClientStatus, JobType
from daemon.model.node import DISK_PROBLEM
from daemon.model.policies import UpdateStrategy
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.server.views.tables import node_status
from tests.support.serverkit import make_job
from tests.support.servicekit import new_node
from tests.unit.server.nodes.test_restarts import Site

FULL = "the disk of /data is full"
CHANGED = {"config": {"run_for": "2h"}}


@pytest.fixture
async def site():
    site = await Site().begin()
    yield site
    await site.close()


async def fill(site, node):
    full = replace(node, attributes=node.attributes | {DISK_PROBLEM: FULL})
    await site.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=full))
    await site.passes(1)


async def why(site):
    return "\n".join((await site.why("web")).groups[0].lines)


@pytest.mark.parametrize("type_", list(JobType))
async def test_new_work_waits_for_space(site, type_):
    await fill(site, site.first)
    await site.run_and_settle(make_job(type=type_))
    assert not site.allocs("web")
    assert FULL in await why(site) and 'free disk space on node "n1"' in await why(site)
    await site.returns()
    assert len(site.live("web")) == 1


@pytest.mark.parametrize("type_", [JobType.SERVICE, JobType.SYSTEM])
async def test_an_update_in_place_takes_effect_and_a_destructive_one_waits(site, type_):
    alloc = await site.running(make_job(type=type_))
    await fill(site, site.first)
    await site.run_and_settle(make_job(type=type_, priority=60))
    assert [(each.id, each.job_version) for each in site.live("web")] == [(alloc.id, 1)]
    await site.run_and_settle(make_job(type=type_, task=CHANGED))
    assert [each.id for each in site.live("web")] == [alloc.id] and FULL in await why(site)
    await site.returns()
    assert [each.job_version for each in site.live("web")] == [2]


@pytest.mark.parametrize("full", [0, 1])
async def test_a_full_node_does_not_delay_the_update_of_a_system_job_elsewhere(site, full):
    nodes = site.first, await new_node(site, "n2")
    group = {"update": UpdateStrategy(max_parallel=1)}
    await site.running(make_job(type=JobType.SYSTEM, group=group))
    await fill(site, nodes[full])
    await site.run_and_settle(make_job(type=JobType.SYSTEM, group=group, task=CHANGED))
    versions = {each.node_id: each.job_version for each in site.live("web")}
    assert versions == {nodes[full].id: 0, nodes[1 - full].id: 1}


async def test_a_returning_node_keeps_what_only_a_full_node_could_have_replaced(site):
    alloc = await site.running(make_job())
    await fill(site, await new_node(site, "n2"))
    await site.loses(alloc)
    assert 'free disk space on node "n2"; that would make 1 node' in await why(site)
    await site.returns()
    assert [each.id for each in site.live("web")] == [alloc.id] == [each.id for each in site.allocs("web")]


async def test_an_allocation_that_was_placed_before_says_why_it_does_not_start(site):
    await site.run_and_settle(make_job())
    await fill(site, site.first)
    assert f"cannot start a task on n1: {FULL}" in await why(site)
    waits = TaskEvent(type=EventType.TASK_SETUP, time_ns=1, display_message="the start waits for free space")
    update = replace(
        site.live("web")[0], client_status=ClientStatus.PENDING, task_states={"t": TaskState(events=(waits,))}
    )
    request = api.NodeUpdateAllocRequest(
        node_id=site.first.id, secret_id=site.first.secret_id, updates=(update,)
    )
    await site.call(api.NODE_UPDATE_ALLOC, request)
    assert "waits for free space" in await why(site) and "has not reported" not in await why(site)


async def test_the_node_shows_it_and_has_one_event_for_each_change(site):
    await fill(site, site.first)
    await fill(site, site.first)
    node = site.state.node(site.first.id)
    assert node_status(node) == "disk-full" and "disk-full" in render(node_list([node_stub(node)]))[1]
    assert FULL in "".join(render(node_pairs(node)))
    await site.returns()
    events = [each.message for each in site.state.node(node.id).events if each.subsystem == "Storage"]
    assert events == [f"Node takes no new work: {FULL}", "Node has free disk space again"]
