"""The view stream: people see the part of a table that they look at, and what changes in it."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from daemon.api import catalog as api
from daemon.api.views import ViewFrame, ViewRequest, ViewSpec
from daemon.model.base import decode, encode
from daemon.model.enums import ClientStatus, JobType
from daemon.model.policies import ReschedulePolicy
from daemon.server.views import tables
from daemon.server.views.watching import BURST_S, REQUESTS_SHARE, Pacing
from tests.support.clusterkit import Host, MemoryConnection, Network
from tests.support.serverkit import make_job, make_node


class Screen:
    """A client of the stream."""

    def __init__(self, stream):
        self._stream = stream
        self._serial = 0

    async def frame(self):
        data = await self._stream.recv()
        assert data is not None
        return decode(data, ViewFrame)

    async def look(self, **spec):
        """The first frame that answers this spec."""
        self._serial += 1
        await self._stream.send(encode(ViewSpec(serial=self._serial, **spec)))
        while (frame := await self.frame()).serial != self._serial:
            pass
        return frame

    async def until(self, condition):
        while not condition(frame := await self.frame()):
            pass
        return frame


@asynccontextmanager
async def screen(kit, **spec):
    network = Network()
    host = Host(network, "a")
    host.dispatcher = kit.dispatcher
    network.hosts["a"] = host
    async with MemoryConnection(host, "a").stream(
        api.VIEW_STREAM, ViewRequest(spec=ViewSpec(**spec))
    ) as stream:
        yield Screen(stream)


def column(frame, name):
    at = frame.columns.index(name)
    return [row[at] for row in frame.rows]


async def test_a_table_is_searched_sorted_and_cut(kit):
    for number in range(12):
        await kit.run_and_settle(make_job(f"job-{number:02}", count=number % 3 + 1))
    async with screen(kit, count=5) as watched:
        first = await watched.frame()
        assert column(first, "id") == [f"job-{number:02}" for number in range(5)]
        assert (first.matching, first.total, first.overview.jobs) == (12, 12, {"blocked": 12})
        frame = await watched.look(sort="wanted", reverse=True, count=3, key="job-04")
        assert column(frame, "wanted") == [3, 3, 3] and 4 <= frame.position < 8
        frame = await watched.look(search="JOB-0[13]", count=50)
        assert column(frame, "id") == ["job-01", "job-03"] and frame.total == 12
        frame = await watched.look(search="JOB-0", invert=True, count=50)
        assert column(frame, "id") == ["job-10", "job-11"]
        # no regular expression, so it is taken as it is
        assert not (await watched.look(search="job-0[", count=50)).rows
        assert (await watched.look(table="dragons")).problem == "there is no table 'dragons'"


async def test_changes_are_sent_as_they_come(kit):
    async with screen(kit, table="allocs") as watched:
        assert not (await watched.frame()).rows
        node = await kit.node()
        await kit.run_and_settle(make_job("web", count=2))
        frame = await watched.until(lambda frame: len(frame.rows) == 2)
        assert column(frame, "status") == ["pending", "pending"] and column(frame, "job") == ["web", "web"]
        for alloc in kit.allocs("web"):
            await kit.report(node, alloc, "running")
        await watched.until(lambda frame: column(frame, "status") == ["running", "running"])
        frame = await watched.look(table="nodes")
        assert column(frame, "status") == ["ready"] and column(frame, "allocs") == [2]
        assert column(frame, "cpu") == [5] and frame.overview.allocs == {"running": 2}
        assert [each.text for each in frame.lately] == [
            "job web was submitted as version 0",
            "node n1 is ready",
        ]
        for table, found in (("evals", "complete"), ("deployments", "running")):
            assert found in column(await watched.look(table=table), "status")


async def test_what_belongs_to_a_job_or_a_node(kit):
    one, two = await kit.node("n1"), await kit.node("n2")
    for name in ("a", "b"):
        await kit.run_and_settle(make_job(name, count=2))
    async with screen(kit) as watched:
        frame = await watched.look(table="allocs", job="a")
        assert column(frame, "job") == ["a", "a"]
        on = [len((await watched.look(table="allocs", node=node.id)).rows) for node in (one, two)]
        assert sum(on) == 4
        assert set(column(await watched.look(table="evals", job="b"), "job")) == {"b"}


async def test_a_follower_shows_the_same():
    network = Network()
    try:
        hosts = await network.three()
        leader = await network.leader()
        await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=make_node()))
        follower = next(host for host in hosts if host is not leader)
        async with follower.stream(api.VIEW_STREAM, ViewRequest(spec=ViewSpec(table="nodes"))) as stream:
            frame = await Screen(stream).until(lambda frame: frame.rows and frame.leader)
            assert (frame.server, frame.leader) == (follower.config.name, leader.name)
    finally:
        await network.close()


@pytest.mark.parametrize(("status", "missing"), [("complete", 0), ("failed", 1)])
async def test_batch_work_is_missing_only_when_it_has_failed_for_good(kit, status, missing):
    node = await kit.node()
    never = ReschedulePolicy(attempts=0, unlimited=False)
    await kit.run_and_settle(make_job("report", type=JobType.BATCH, group={"reschedule_policy": never}))
    async with screen(kit) as watched:
        assert column(await watched.frame(), "missing") == [0]
        await kit.report(node, kit.allocs("report")[0], ClientStatus(status))
        frame = await watched.until(lambda frame: column(frame, "status") == [status])
        assert column(frame, "missing") == column(frame, "wanted") == [missing]


async def test_a_system_job_is_wanted_on_each_node(kit):
    for name in ("n1", "n2", "n3"):
        await kit.node(name)
    await kit.run_and_settle(make_job("agent", type=JobType.SYSTEM))
    async with screen(kit) as watched:
        frame = await watched.frame()
        assert column(frame, "wanted") == [3]
        assert [each.status for each in frame.servers] == ["alive"]


async def test_costly_updates_neither_delay_a_request_nor_look_like_a_lost_connection(kit, monkeypatch):
    monkeypatch.setattr("daemon.server.views.watching.UPDATES_SHARE", 1e-9)
    clock = asyncio.get_running_loop().time
    async with screen(kit, namespace="*") as watched:
        await watched.frame()
        await kit.run_and_settle(make_job("web"))
        await watched.until(lambda frame: frame.rows)
        began = clock()
        frame = await watched.look(namespace="*", search="WEB")
        assert column(frame, "id") == ["web"] and clock() - began < 1
        assert (await watched.look(namespace="*")).overview.jobs == frame.overview.jobs == {"blocked": 1}
        await watched.frame()
        assert clock() - began < 7


def test_requests_wait_only_after_a_burst():
    pacing = Pacing()
    pacing.charge(BURST_S, 100, is_request=True)
    assert pacing.request_at == 100 and not pacing.update_at
    pacing.charge(0.5, 100, is_request=True)
    assert pacing.request_at == 100 + 0.5 / REQUESTS_SHARE


@pytest.mark.parametrize(("table", "search"), [("allocs", "ol"), ("allocs", "old.g"), ("evals", "^old$")])
async def test_a_search_finds_the_older_rows_of_a_job(kit, monkeypatch, table, search):
    monkeypatch.setattr(tables, "LOOKED_AT", 2)
    await kit.node("n1")
    for name in ("old", "a", "b", "c"):
        await kit.run(make_job(name, count=1))
        await kit.until("its allocation", lambda name=name: kit.live(name))
    async with screen(kit) as seen:
        assert "old" not in column(await seen.look(table=table), "job")
        assert set(column(await seen.look(table=table, search=search), "job")) == {"old"}
        newest = await seen.look(table=table, search="^c$")
        assert len({row[0] for row in newest.rows}) == len(newest.rows) > 0


async def test_a_lost_allocation_is_not_shown_as_healthy(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job())
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING, healthy=True)
    async with screen(kit) as watched:
        assert column(await watched.look(table="allocs"), "health") == ["healthy"]
        assert column(await watched.until(lambda frame: column(frame, "status") == ["lost"]), "health") == [
            ""
        ]
