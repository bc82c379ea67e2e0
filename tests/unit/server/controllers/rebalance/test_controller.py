"""Rebalances on a server with made-up nodes."""

import asyncio
from collections import Counter

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.networking.service import Health, Service
from daemon.model.policies import EphemeralDisk, MigrateStrategy
from daemon.model.scheduling.rebalance import Move
from daemon.scheduler.rebalance.movable import movable
from daemon.server.controllers.rebalance.rules import MoveOutcome, budget
from daemon.state.commands import NodeStatusUpdate
from tests.support.httpkit import HttpKit
from tests.support.movekit import START_FIRST, sized
from tests.support.servicekit import instance, offer


async def grow(site, *jobs, nodes=1):
    await site.join(nodes)
    for job in jobs:
        await site.run(job)
    await site.passes()
    await site.join(nodes)


async def planned(site):
    return (await site.call(api.REBALANCE_PLAN, api.RebalancePlanRequest(goals=("even",)))).plan.moves


async def start(site, moves=None):
    await site.call(api.REBALANCE_START, api.RebalanceStartRequest(moves=moves or await planned(site)))


async def progress(site):
    return (await site.call(api.REBALANCE_GET, api.Query())).rebalance


async def test_three_empty_nodes_join_three_full_ones(site):
    db = sized("db", 3, 400, ephemeral_disk=EphemeralDisk(sticky=True))
    web = sized("web", 15, 400, migrate=MigrateStrategy(max_parallel=3))
    await grow(site, db, web, sized("api", 6, 400), sized("front", 6, 400, **START_FIRST), nodes=3)
    data = site.live("db")
    await start(site)
    assert await site.passes(20) == {"db": 3, "web": 12, "api": 5, "front": 6}
    row = await progress(site)
    assert (row.status, row.moved, row.skipped) == ("complete", 15, {})
    assert [*Counter(each.node_id for each in site.state.allocs() if not each.terminal).values()] == [5] * 6
    assert site.live("db") == data and not await planned(site)


@pytest.mark.parametrize("end", ["canceled", "unhealthy", "in time"])
async def test_a_rebalance_that_ends_early_keeps_the_old_allocations(site, end):
    rules = MigrateStrategy(order="start-first", healthy_deadline_ns=11 * 10**9)
    await grow(site, sized("web", 6, migrate=rules))
    before = {each.id for each in site.live("web")}
    await start(site)
    await site.passes(healthy=None)
    assert len(site.live("web")) == 7
    with pytest.raises(Conflict, match="another rebalance"):
        await start(site, (Move(alloc_id="a", node_id="n"),))
    if end == "canceled":
        await site.call(api.REBALANCE_CANCEL, api.Write())
    await site.passes(110 if end == "in time" else 4, healthy=False if end == "unhealthy" else None)
    row = await progress(site)
    assert end in row.status + row.description and row.skipped == {row.status: 3}
    assert {each.id for each in site.live("web")} == before and len(await planned(site)) == 3


async def test_an_unhealthy_replacement_costs_only_one_instance(site):
    await grow(site, sized("web", 6))
    await start(site)
    assert await site.passes(8, healthy=False) == {"web": 5}
    assert (await progress(site)).status == "failed"


async def test_moves_are_checked_again_when_their_turn_comes(site):
    await grow(site, sized("web", 4), sized("db", 2, sticky_node=True))
    moves = await planned(site)
    await site.drain(target := moves[0].node_id)
    await start(
        site, (*moves, *(Move(alloc_id=id_, node_id=target) for id_ in (site.live("db")[0].id, "gone")))
    )
    assert await site.passes() == {"web": 4, "db": 2}
    assert (await progress(site)).skipped == {
        MoveOutcome.NO_ROOM.value: 3,
        "local data": 1,
        "stopped or replaced meanwhile": 1,
    }
    assert all(each.terminal for each in site.state.evals())


async def test_automatic_rebalancing_pauses_and_keeps_its_budget(site, monkeypatch):
    async def paused():
        return (await site.call(api.REBALANCE_GET, api.Query())).paused

    monkeypatch.setattr("daemon.server.controllers.rebalance.controller.AUTO_S", 2.0)
    await grow(site, sized("web", 8, 400))
    await site.run(sized("new", 1))
    await site.passes(1, healthy=None)
    await site.call(api.REBALANCE_SET_AUTO, api.RebalanceAutoRequest(moves_per_hour=2))
    await site.passes(healthy=None)
    assert "deployment" in await paused() and await progress(site) is None
    await site.passes(14)
    assert len(site.allocs("web")) == 10 and "budget" in await paused()
    assert budget(site.state, site.state.time_ns + 3600 * 10**9) == 2
    await site.drain(node_id := site.live("web")[0].node_id)
    assert "draining" in await paused()
    await site.drain(node_id, 0)
    del site.nodes[node_id]
    await site.passes(30)
    assert "unreachable" in await paused()


async def test_invalid_requests(site):
    for operation, fields in (
        (api.REBALANCE_PLAN, {"goals": ("even", "pack")}),
        (api.REBALANCE_PLAN, {"goals": ("evn",)}),
        (api.REBALANCE_START, {}),
        (api.REBALANCE_START, {"moves": (Move(alloc_id="a", node_id="n"),) * 2}),
        (api.REBALANCE_SET_AUTO, {"moves_per_hour": -1}),
    ):
        with pytest.raises(InvalidInput):
            await site.call(operation, operation.request(**fields))
    with pytest.raises(Conflict):
        await site.call(api.REBALANCE_CANCEL, api.Write())


async def test_over_http(site):
    http, path = HttpKit(site), "/v1/operator/rebalance"
    await grow(site, sized("web", 6))
    plan = await http.put(f"{path}/plan", {"Goals": ["even"], "MaxMoves": 1})
    await http.put(path, {"Moves": plan["Moves"]})
    await site.passes()
    await http.put(f"{path}/auto", {"MovesPerHour": 3})
    found = await http.get(path)
    assert (found["Rebalance"]["Moved"], found["MovesPerHour"]) == (1, 3)


async def test_an_instance_that_became_healthy_too_late_does_not_block_its_group(site):
    await grow(site, sized("web", 4, services=(Service(name="web"),)))
    await site.call(api.ALLOC_STOP, api.AllocStopRequest(id=site.live("web")[0].id))
    await site.passes(healthy=False)
    await site.join(2)
    assert not await planned(site)
    [late] = [each for each in site.live("web") if not each.is_healthy]
    await offer(site, site.nodes[late.node_id], late, instance(late, status=Health.PASSING))
    await asyncio.sleep(10)  # sleep: min_healthy_time, in virtual time
    assert await planned(site)


async def test_allocations_beyond_a_lowered_count_do_not_let_more_move_at_once(site):
    await grow(site, sized("web", 6))
    job = site.state.job("default", "web")
    lowered = replace(job, task_groups=(replace(job.task_groups[0], count=2),))
    assert movable(site.state, lowered, site.live("web"), 0, is_automatic=False).at_once == 1


async def test_a_move_to_a_node_that_goes_down_says_so(site):
    await grow(site, sized("web", 2, **START_FIRST))
    before, [move] = site.live("web"), await planned(site)
    await start(site)
    await site.passes(healthy=None)
    down = NodeStatusUpdate(time_ns=site.state.time_ns, node_ids=(move.node_id,), status=NodeStatus.DOWN)
    await site.server.context.propose(down)
    await site.until("the loss of the replacement", lambda: len(site.live("web")) == 2)
    assert (await progress(site)).skipped == {MoveOutcome.NODE_DOWN.value: 1}
    assert {each.id for each in site.live("web")} == {each.id for each in before}


@pytest.mark.parametrize("event", ["job stop", "drain"])
async def test_a_move_that_something_else_overtakes_is_skipped(site, event):
    await grow(site, sized("web", 2, **START_FIRST))
    await start(site)
    await site.passes(healthy=None)
    [new] = [alloc for alloc in site.live("web") if alloc.overlaps]
    if event == "job stop":
        await site.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    else:
        await site.drain(site.state.alloc(new.overlaps).node_id, seconds=-1)
    await site.passes(10)
    row = await progress(site)
    assert (row.status, row.moved, row.skipped) == ("complete", 0, {MoveOutcome.CHANGED.value: 1})


async def test_automatic_rebalancing_pauses_after_a_cancellation(site):
    await grow(site, sized("web", 2, **START_FIRST))
    await start(site)
    await site.passes(healthy=None)
    await site.call(api.REBALANCE_CANCEL, api.Write())
    await site.call(api.REBALANCE_SET_AUTO, api.RebalanceAutoRequest(moves_per_hour=2))
    await site.passes()
    assert "canceled in the last hour" in (await site.call(api.REBALANCE_GET, api.Query())).paused
