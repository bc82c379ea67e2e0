"""The search in a job's logs: its order, its limits and its gaps, with a scripted node."""

import asyncio
import json

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.rpc.dispatch import handles
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job, make_node


class Node:
    """Each page has one line. Those of stdout have the even times up to 100, and those of stderr the odd ones."""

    def __init__(self, page_s):
        self._page_s = page_s

    @handles(api.NODE_LOG_SCAN)
    async def scan(self, request, call):
        await asyncio.sleep(self._page_s)
        times = range(1 + (request.type == "stdout"), 101, 2)[:: -1 if request.backwards else 1]
        _, at = request.place or (0, 0)
        line = times[at], b"\x1b[2J\x1b[1m%d" % times[at]
        return api.ScanPage(lines=(line,), place=(0, at + 1), reached_ns=times[at], is_done=at == 49)


async def place(kit, page_s=0):
    """Returns the id of the allocation."""
    node = await kit.node(attributes=make_node().attributes | {ATTRIBUTE: str(LEVEL)})
    await kit.run_and_settle(make_job())
    (alloc,) = kit.allocs("web")
    await kit.report(node, alloc, ClientStatus.RUNNING)
    kit.server.to_node.use_local(node.id, Node(page_s))
    return alloc.id


async def search(kit, query, job="web"):
    """The times of the lines, and the gaps."""
    answer = await HttpKit(kit).send("GET", f"/v1/encamp/job/{job}/logs?{query}")
    frames = list(map(json.loads, answer.text.splitlines()))
    assert frames[-1]["SearchedLogs"] is not None
    lines = [line for frame in frames for line in frame["Lines"]]
    assert all(line["Text"] == f"\x1b[1m{line['Time']}" for line in lines)
    gaps = [(gap["Cause"], gap["Before"]) for frame in frames for gap in frame["Gaps"]]
    return [line["Time"] for line in lines], gaps


async def test_a_result_is_merged_and_says_whether_it_is_whole(kit):
    await place(kit)
    assert await search(kit, "") == await search(kit, "last=100") == ([*range(1, 101)], [])
    assert await search(kit, "last=3") == ([98, 99, 100], [("line-limit", 98)])


async def test_a_slow_search_says_how_far_it_has_come(kit, monkeypatch):
    monkeypatch.setattr("daemon.server.endpoints.log_search.endpoints.SEARCH_S", 3)
    await place(kit, page_s=0.5)
    times, ((cause, before_ns),) = await search(kit, "last=100")
    assert cause == "time-limit" and before_ns > 1
    assert times == [*range(times[0], 101)] and times[0] <= before_ns + 1


async def test_a_silent_node_is_a_gap(kit):
    await place(kit, page_s=3600)
    assert await search(kit, "last=100") == ([], [("unreadable", 0)])


async def test_an_allocation_is_read_only_through_its_own_job(kit):
    alloc_id = await place(kit)
    await kit.run_and_settle(make_job("other"))
    assert await search(kit, f"alloc_id={alloc_id}", job="other") == ([], [])
    for query, status in (
        (f"namespace=shop&alloc_id={alloc_id}", 404),
        ("since=noon", 400),
        ("last=99999", 400),
    ):
        assert (await HttpKit(kit).refusal("GET", f"/v1/encamp/job/web/logs?{query}"))[0] == status
