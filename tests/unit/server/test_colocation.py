"""`colocate` on a server, in virtual time."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import Constraint
from daemon.model.resources import Resources
from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit, make_job

#: virtual seconds in which the leader does all that follows from one change.
REST_S = 5


@pytest.fixture
async def kit():
    """Three nodes with 4,000 MHz each."""
    kit = await Kit(ServerConfig(data_dir=None, server=ServerSettings(heartbeat_grace_s=3600.0))).start()
    for name in ("n1", "n2", "n3"):
        await kit.node(name, attributes={ATTRIBUTE: str(LEVEL)}, meta={"name": name})
    yield kit
    await kit.close()


def job(count=3, cpu=500, only_on=""):
    made = make_job(count=count, task={"resources": Resources(cpu=cpu, memory_mb=64)}, colocate=True)
    [first] = made.task_groups
    constraints = (Constraint(l_target="${meta.name}", r_target=only_on),) if only_on else ()
    return replace(made, task_groups=(first, replace(first, name="h", constraints=constraints)))


async def nodes_after(kit, change):
    await change
    await asyncio.sleep(REST_S)
    return sorted(each.node_name for each in kit.live("web"))


@pytest.mark.parametrize("name", ["n1", "n2", "n3"])
async def test_the_first_group_goes_where_the_last_one_can_run(kit, name):
    assert await nodes_after(kit, kit.run(job(only_on=name))) == [name] * 6


async def test_a_job_that_fits_on_no_single_node_waits_and_says_why(kit):
    assert await nodes_after(kit, kit.run(job(cpu=1000))) == []
    assert "no node is feasible for all groups of the colocated job; they need 6000 MHz of cpu" in str(
        await kit.why("web")
    )


async def test_it_grows_only_on_its_node(kit):
    [name] = set(await nodes_after(kit, kit.run(job())))
    assert await nodes_after(kit, kit.run(job(count=5))) == [name] * 8
    assert f'colocated on node "{name}"' in str(await kit.why("web")).replace("\\", "")


async def test_it_leaves_a_drained_node_together(kit):
    [name] = set(await nodes_after(kit, kit.run(job())))
    request = api.NodeDrainRequest(
        node_id=kit.live("web")[0].node_id, drain_spec=api.DrainSpec(deadline_ns=-1)
    )
    after = await nodes_after(kit, kit.call(api.NODE_DRAIN, request))
    assert len(after) == 6 and len(set(after) - {name}) == len(set(after)) == 1


async def test_an_ineligible_node_that_would_suit_it_is_named(kit):
    for node in kit.nodes.values():
        request = api.NODE_ELIGIBILITY.request(node_id=node.id, eligibility="ineligible")
        await kit.call(api.NODE_ELIGIBILITY, request)
    assert await nodes_after(kit, kit.run(job())) == []
    assert "suggestion: make node" in str(await kit.why("web"))
