"""The event stream over HTTP."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.model.enums import ClientStatus
from daemon.model.errors import Unavailable
from daemon.model.networking.service import Health, Service
from daemon.model.scopes import Namespace, NodePool
from daemon.server.events.catalog import TOPICS
from tests.support.aclkit import add_node, everything_in, new_token, populate, put_policy, token_for
from tests.support.clusterkit import Network, until
from tests.support.httpkit import HttpKit
from tests.support.serverkit import cancelled, make_job
from tests.support.servicekit import instance, new_node, offer


@asynccontextmanager
async def watching(http, query, token=""):
    """`news()` returns the events since it was last called."""
    lines = []
    task = asyncio.ensure_future(
        http.send("GET", f"/v1/event/stream?{query}", token=token, on_chunk=lines.append)
    )

    async def news():
        await asyncio.wait([task], timeout=1)
        found = [each for line in lines if line for each in json.loads(line).get("Events", ())]
        lines.clear()
        return found

    await asyncio.sleep(0.1)
    yield SimpleNamespace(news=news, task=task, lines=lines)
    await cancelled(task)


async def heard(http, query, token=""):
    async with watching(http, query, token) as stream:
        return await stream.news()


def types(events):
    return [each["Type"] for each in events]


def registered(events):
    return [each["Key"] for each in events if each["Type"] == "JobRegistered"]


class Way:
    """The way to a server, which can break."""

    def __init__(self, kit):
        self.dispatcher, self._kit, self.error, self._limits = self, kit, None, set()

    def cut(self, error):
        self.error = error
        for limit in self._limits:
            limit.reschedule(0)

    async def call(self, name, *rest, **more):
        if self.error is not None and name == api.EVENT_SUBSCRIBE.name:
            raise self.error
        try:
            async with asyncio.timeout(None) as limit:
                self._limits.add(limit)
                return await self._kit.dispatcher.call(name, *rest, **more)
        except TimeoutError:
            raise Unavailable("lost") from None
        finally:
            self._limits.discard(limit)


async def test_keys_and_the_index_select_events(kit, monkeypatch):
    http, node = HttpKit(kit), await kit.node()
    await kit.run_and_settle(make_job("other"))
    await kit.run_and_settle(make_job("web", count=3))
    index = (await http.get("/v1/job/web"))["JobModifyIndex"]
    await kit.report(node, kit.allocs("web")[0], ClientStatus.RUNNING)
    monkeypatch.setattr("daemon.server.endpoints.events._FRAME_BYTES", 1)
    placed = await heard(http, "topic=Allocation:web")
    assert types(placed) == ["PlanResult"] * 3 + ["AllocationUpdated"] and "web" in placed[0]["FilterKeys"]
    assert placed[-1]["Payload"]["Allocation"]["TaskStates"]["t"]["StartedAt"].endswith("Z")
    assert len(await heard(http, f"topic=Allocation:{placed[-1]['Key']}")) == 2
    first, *later = await heard(http, f"topic=Job&index={index}")
    assert (first["Type"], first["Key"], first["Index"]) == ("JobRegistered", "web", index)
    assert later == await heard(http, f"topic=Job&index={index + 1}") and "JobRegistered" not in types(later)
    assert not await heard(http, "topic=Job&namespace=other")
    await kit.settled((await http.delete("/v1/job/web"))["EvalID"])
    await kit.end_stopped()
    async with watching(http, f"topic=*:web&index={10**9}") as stream:
        assert stream.lines == [b"{}\n"]
        await http.delete("/v1/job/web?purge=true")
        gone = (await stream.news())[0]
    assert (gone["Type"], gone["Payload"]["Deleted"]) == ("JobDeregistered", True)
    assert (await http.refusal("GET", "/v1/event/stream?topic=a:b:c"))[0] == 400


async def test_each_topic_needs_its_right_and_none_has_a_secret(guarded):
    assert TOPICS.keys() == api.PAYLOADS.keys()
    http, node = HttpKit(guarded, Role.HTTP), await add_node(guarded)
    for name in ("ours", "theirs"):
        await populate(guarded, node, name)
        await guarded.call(api.NODE_POOL_PUT, api.NODE_POOL_PUT.request(pool=NodePool(name=name)))
    ours = await token_for(guarded, "ours", everything_in("ours") + 'node_pool "ours" { policy = "read" }')
    root = await new_token(guarded, type="management")
    everything = await heard(http, "namespace=*", root.secret_id)
    of_team = {
        "Job",
        "Evaluation",
        "Deployment",
        "Allocation",
        "Service",
        "HostVolume",
        "Variable",
        "Namespace",
        "NodePool",
    }
    assert {each["Topic"] for each in everything} == of_team | {"Node", "ACLToken", "ACLPolicy"}
    assert not [each for each in (ours, root, node) if each.secret_id in json.dumps(everything)]
    async with watching(http, "namespace=*", ours.secret_id) as stream:
        visible = await stream.news()
        assert {each["Topic"] for each in visible} == of_team and "theirs" not in json.dumps(visible)
        await put_policy(guarded, "ours", 'node { policy = "read" }')
        assert not await stream.news() and stream.task.done()
    for query in (
        "topic=ACLToken",
        "topic=Job&namespace=ours",
        "topic=Node&topic=Service",
        "topic=*",
        "topic=New",
    ):
        assert (await http.refusal("GET", f"/v1/event/stream?{query}", token=ours.secret_id))[0] == 403, query


async def test_a_stream_goes_on_after_a_failover_and_ends_if_it_would_miss_events(kit):
    way = Way(kit)
    async with watching(HttpKit(way), "topic=Job") as stream:
        await kit.run(make_job("a"))
        assert registered(await stream.news()) == ["a"]
        way.cut(Unavailable("no server"))
        await kit.run(make_job("b"))
        assert not await stream.news()
        way.error = None
        assert registered(await stream.news()) == ["b"]
        way.cut(Unavailable("no server"))
        kit.server.change_buffer._size = 1
        for name in "cde":
            await kit.run(make_job(name))
        way.error = None
        await asyncio.wait([stream.task], timeout=5)
        assert stream.task.done() and "no longer kept" in json.loads(stream.lines[-2])["Error"]
    for index, has_gap in ((1, True), (kit.server.context.state.index, False)):
        answer = await HttpKit(kit).send("HEAD", f"/v1/event/stream?index={index}")
        assert ("no longer kept" in answer.headers.get("x-encamp-warnings", "")) == has_gap
    async with watching(HttpKit(kit), "topic=Job&index=1") as stream:
        await kit.run(make_job("f"))
        assert (await stream.news())[-1]["Key"] == "f", "an index that is too old means the oldest event"


async def test_a_proxy_without_a_token_hears_of_every_change_and_of_nothing_else(kit):
    node, way = await new_node(kit), Way(kit)
    await kit.run_and_settle(make_job("web", group={"services": (Service(name="web"),)}))
    (alloc,), http = kit.allocs("web"), HttpKit(way, Role.HTTP)
    await offer(kit, node, alloc, instance(alloc, "past"))
    async with (
        watching(http, "topic=Service:*&index=1") as stream,
        watching(http, "topic=Service&namespace=x") as other,
    ):
        assert types(await stream.news()) == types(await other.news()) == ["ServicesChanged"]
        await offer(kit, node, alloc, instance(alloc, meta={"a": "b"}))
        gone, new = await stream.news()
        assert types([gone, new]) == ["ServiceDeregistration", "ServiceRegistration"]
        assert [new["Payload"]["Service"]] == await http.get("/v1/service/web")
        assert types(await other.news()) == ["ServicesChanged"]
        kit.server.change_buffer._size = 1
        way.cut(Unavailable("no server"))
        await offer(kit, node, alloc, instance(alloc, status=Health.FAILING))
        await kit.run_and_settle(make_job("other"))
        way.error = None
        assert types(await stream.news()) == ["ServicesChanged"]
        kit.server.change_buffer._size = 100
        await offer(kit, node, alloc, instance(alloc, status=Health.PASSING))
        assert types(await stream.news()) == ["ServiceRegistration"]
        for _ in range(11):
            await kit.beat(node)
            assert not await stream.news()
        await kit.until(
            "the loss of the node", lambda: not list(kit.server.context.state.services.names()), 600
        )
        assert types(await stream.news()) == ["ServiceDeregistration"]


async def test_a_server_that_lags_sends_no_event_from_before_the_index():
    network = Network()
    hosts = await network.three()
    leader = await network.leader()
    follower = next(each for each in hosts if each is not leader)
    await until("the feature level", lambda: follower.log.state.feature_level > 2)
    network.cut.add((leader.name, follower.name))
    seen = await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("old")))
    async with watching(HttpKit(follower), f"topic=Job&index={leader.log.state.index + 1}") as stream:
        assert follower.log.state.index < seen.index
        network.cut.clear()
        await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("new")))
        await until("the follower", lambda: follower.log.state.job("default", "new"))
        assert registered(await stream.news()) == ["new"]
    await network.close()


async def test_a_team_sees_the_events_of_its_namespace_only(guarded):
    token = (await token_for(guarded, "team", everything_in("ours"))).secret_id
    async with watching(HttpKit(guarded, Role.HTTP), "topic=Namespace", token) as stream:
        for name in ("ours", "theirs"):
            await guarded.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name=name)))
            await guarded.call(api.NAMESPACE_DELETE, api.NameWrite(name=name))
        found = [(each["Type"], each["Payload"]["Namespace"]["Name"]) for each in await stream.news()]
    assert found == [("NamespaceUpserted", "ours"), ("NamespaceDeleted", "ours")]
