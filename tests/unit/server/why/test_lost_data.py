"""What keeps a job on one node: a shutdown does not wait for it, and `job why` leads on when the node is lost."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.commands.node.leave import drain_meta
from daemon.model.enums import ClientStatus
from daemon.model.policies import SECOND
from tests.support.serverkit import make_node
from tests.unit.server.controllers.volumes.test_host_paths import start, writing
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, NIGHTLY, site, using

__all__ = ["site"]


async def run(site, job):
    """Returns the name of the node of its first instance."""
    await site.kit.run_and_settle(job)
    for alloc in site.kit.live("db"):
        await site.kit.report(site.nodes[alloc.node_name], alloc, ClientStatus.RUNNING, healthy=True)
    return site.places()[0]


async def why(site):
    answer = await site.call(api.JOB_WHY, id="db")
    return "\n".join(line for group in answer.groups for line in group.lines)


async def replace_machine(site, name):
    await site.lose(name)
    site.nodes["new"] = replace(make_node("new", attributes=ATTRIBUTES), name=name)
    await site.kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=site.nodes["new"]))
    await site.settle()


@pytest.mark.parametrize("machine", ["stopping", None])
@pytest.mark.parametrize("tie", ["host path", "sticky_node", "colocated", "replica", "shared volume"])
async def test_only_a_shutdown_stops_what_cannot_move_at_once(site, tie, machine):
    if tie == "host path":
        home = await start(site, writing(), "local")
    elif tie == "shared volume":
        await site.volume()
        home = await run(site, using("pg", count=2))
    elif tie == "replica":
        await site.volume("pg[0]", "a")
        await site.volume("pg[1]", "b")
        home = await run(site, using("pg", count=2, per_alloc=True))
    else:
        home = await run(site, replace(using(group={"sticky_node": True}), colocate=tie == "colocated"))
    await asyncio.sleep(30)
    node_id = site.nodes[home].id
    meta = drain_meta(took_work=True, machine=machine) if machine else {}
    spec = api.DrainSpec(deadline_ns=120 * SECOND)
    await site.call(api.NODE_DRAIN, node_id=node_id, drain_spec=spec, meta=meta)
    await asyncio.sleep(20)
    assert (home not in site.places()) == bool(machine)
    assert (site.state.node(node_id).drain_strategy is None) == bool(machine)


@pytest.mark.parametrize("colocate", [True, False])
async def test_lost_host_paths_are_released(site, colocate):
    home = await run(site, replace(using(group={"sticky_node": True}), colocate=colocate))
    await replace_machine(site, home)
    text = await why(site)
    assert "`encamp volume release -host-paths db`" in text
    assert not any(words in text for words in ("bring node", "add a node", "remove colocate"))
    await site.call(api.VOLUME_RELEASE, job_id="db")
    await site.settle()
    assert site.places()


@pytest.mark.parametrize("is_released", [True, False])
@pytest.mark.parametrize("colocate", [True, False])
async def test_a_lost_volume_is_restored_or_given_up(site, colocate, is_released):
    await site.volume(backup=replace(NIGHTLY, stop_tasks=False))
    await run(site, job := replace(using("pg"), colocate=colocate))
    await site.lose("a")
    if is_released:
        await site.call(api.VOLUME_RELEASE, job_id="db", volume="pg")
        await site.settle()
    text = await why(site)
    assert 'bring node "a" back' in text and "volume release" not in text
    assert f"restore -force -in-place {'pg' if is_released else '-job db'}`" in text
    assert "`encamp job stop db`, `encamp volume delete -force pg`; then create" in text
    await site.call(api.VOLUME_DELETE, id="pg", force=True)
    await site.volume(node="b")
    await site.kit.run_and_settle(job)
    assert site.places() == ["b"]
