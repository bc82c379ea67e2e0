"""A real server asks nodes, each of which is a real usage file."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.cli.terminal.text import render
from daemon.cli.views import usage as view
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import ParameterizedConfig
from daemon.model.monitoring.failure import Failure, JobFailures
from daemon.model.monitoring.usage import Bucket, route_series
from daemon.model.scopes import Namespace
from daemon.node.usage.core import Key, Unwritten
from daemon.node.usage.file import UsageFile
from tests.support.aclkit import add_node, ask, everything_in, populate, token_for
from tests.support.serverkit import make_job
from tui.layout import arranged, entries


class Nodes:
    def __init__(self, kit, directory):
        self.kit, self.directory, self.state = kit, directory, kit.server.context.state
        #: node id -> its error; None: it hangs.
        self.faults = {}
        self.asked = set()
        kit.server.to_node.forward = self.forward

    @property
    def now(self):
        return self.kit.server.context.clock.wall_ns() // 10**9

    async def forward(self, request, call):
        self.asked.add(node_id := call.target.id)
        if node_id in self.faults:
            raise self.faults[node_id] or await asyncio.Event().wait()
        return UsageFile(self.directory / node_id, 1).read(request, self.now)

    def record(self, alloc, mib):
        job, new = self.state.job(alloc.namespace, alloc.job_id), Unwritten(kernel_peak_kib=mib << 10)
        ids = (job.parent_id, job.id) if job.parent_id else (job.id, "")
        new.add(self.now, Bucket(1, 50, 0, mib << 10, 50, 0, mib << 10, 100, 0, 64, 128))
        key = Key(job.namespace, *ids, job.create_index, alloc.id, "g", "t")
        UsageFile(self.directory / alloc.node_id, 1).write({key: new, Key(): new}, self.now)

    async def usage(self, job_id="web", **fields):
        return await self.kit.call(api.JOB_USAGE, api.JobUsageQuery(id=job_id, **fields))


@pytest.fixture
async def nodes(kit, tmp_path):
    for name in ("n1", "n2", "n3"):
        await kit.node(name)
    return Nodes(kit, tmp_path)


@pytest.fixture
async def allocs(kit, nodes):
    await kit.run_and_settle(make_job(type=JobType.SYSTEM))
    for alloc, mib in zip(kit.allocs("web"), (10, 20, 30), strict=True):
        nodes.record(alloc, mib)
    return kit.allocs("web")


def memory(found):
    return [(each.memory >> 20, each.memory_peak >> 20) for one in found.series for each in one.points]


async def test_nodes_are_merged_and_filters_apply(nodes, allocs):
    assert memory(await nodes.usage(alloc=allocs[0].id[:8])) == [(10, 10)]
    assert nodes.asked == {allocs[0].node_id}
    assert memory(await nodes.usage(period=2**62)) == [(20, 30)]
    for other in ({"group": "x"}, {"task": "x"}, {"until": nodes.now - 3600}):
        assert not memory(await nodes.usage(**other))
    with pytest.raises(InvalidInput):
        await nodes.usage(period=-1)


@pytest.mark.parametrize("width", [30, 80, 133])
async def test_a_chart_fills_the_console_or_the_screen(nodes, allocs, width):
    found = await nodes.usage()
    on_screen = [each.plain for each in arranged(entries(view.usage(found, 50)), width)]
    for lines in (render(view.usage(found, width)), on_screen):
        assert {len(each) for each in lines if "┤" in each} == {width}
        assert next(each for each in lines if "128 MiB ┤" in each).endswith("━")
        assert next(each for each in lines if " 64 MiB ┤" in each).endswith("╌")
        assert "▲" in next(each for each in lines if "└" in each)


async def test_silent_and_failing_nodes_are_named_and_no_memory_is_taken_away(kit, nodes, allocs):
    nodes.faults = {allocs[1].node_id: None, allocs[2].node_id: Unavailable("its disk is full")}
    found, sizes = await asyncio.gather(nodes.usage(), kit.call(api.JOB_RECOMMEND, api.PeriodQuery(id="web")))
    assert memory(found) == [(10, 10)] and sizes.tasks[0].proposed.memory == 64
    reasons = {each.id: each.reason for each in found.missing}
    assert "in time" in reasons[allocs[1].node_id] and "disk is full" in reasons[allocs[2].node_id]


async def test_a_new_job_does_not_inherit_the_history_of_its_name(kit, nodes, allocs):
    await kit.purge("web")
    assert not len(nodes.state.table("former_nodes"))
    await kit.run_and_settle(make_job(type=JobType.SYSTEM))
    assert not memory(await nodes.usage()) and len(nodes.asked) == 3


async def test_a_deleted_launch_counts_for_its_own_parent_only(kit, nodes):
    for mib in (30, 10):
        await kit.run(make_job(type=JobType.SYSBATCH, parameterized_job=ParameterizedConfig()))
        await kit.settled((await kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id="web"))).eval_id)
        [launch] = nodes.state.children("default", "web").ids
        nodes.record(kit.allocs(launch)[0], mib)
        assert memory(await nodes.usage()) == memory(await nodes.usage(launch)) == [(mib, mib)]
        await kit.purge(launch)
        assert not nodes.state.alloc_count and memory(await nodes.usage()) == [(mib, mib)]
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True))


async def test_a_team_gets_neither_the_curves_nor_the_marks_of_another(guarded, tmp_path):
    nodes, node = Nodes(guarded, tmp_path), await add_node(guarded)
    ours, theirs = [await populate(guarded, node, name) for name in ("ours", "theirs")]
    for alloc, mib in ((ours, 10), (theirs, 30)):
        nodes.record(alloc, mib)
        failure = Failure(
            cause="oom", last_ns=nodes.now * 10**9, task="t", alloc_id=alloc.id, node_id=node.id
        )
        row = JobFailures(namespace=alloc.namespace, job_id=alloc.job_id, failures=(failure,))
        nodes.state.table("failures").put((alloc.namespace, alloc.job_id), row)
    token = await token_for(guarded, "ours", everything_in("ours") + '\nnode { policy = "read" }')

    async def read(operation, **fields):
        return await ask(guarded, operation, token, **{"id": ours.job_id, "namespace": "ours"} | fields)

    assert memory(await read(api.FAILURE_USAGE, alloc=ours.id, task="t")) == [(10, 10)]
    assert not memory(await read(api.JOB_USAGE, alloc=theirs.id))
    assert len((await read(api.NODE_USAGE, id=node.id)).marks) == 1
    for namespace, error in (("ours", NotFound), ("theirs", PermissionDenied)):
        with pytest.raises(error):
            await read(api.FAILURE_USAGE, id=theirs.job_id, namespace=namespace, alloc=theirs.id, task="t")


async def test_a_route_has_no_requests_of_a_deleted_namespace(kit, nodes):
    edge = await kit.node("edge")
    await kit.call(api.INGRESS_APPROVE, api.INGRESS_APPROVE.request(id=edge.id))
    query = api.ROUTE_USAGE.request(namespace="temp", route="shop.test")
    for count in (7, 2):
        await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="temp")))
        assert not (await kit.call(api.ROUTE_USAGE, query)).points
        for _ in range(60):
            await kit.beat(edge)
            # sleep: virtual time
            await asyncio.sleep(1)
        new = Unwritten()
        new.add(nodes.now, Bucket(count))
        UsageFile(nodes.directory / edge.id, 1).write(
            {Key("temp", route_series("shop.test")): new}, nodes.now
        )
        assert [each.count for each in (await kit.call(api.ROUTE_USAGE, query)).points] == [count]
        await kit.call(api.NAMESPACE_DELETE, api.NAMESPACE_DELETE.request(name="temp"))
