"""Services in the servers' state: who finds which instances, and when they go."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.alloc import AllocHealth
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.service import Health, Service
from daemon.model.policies import DisconnectStrategy
from daemon.server.config import ServerConfig
from daemon.state.state import State
from tests.support.serverkit import Kit, make_job, make_node
from tests.support.servicekit import instance, new_node, offer
from tests.support.virtual_time import monotonic, time_ns


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    yield kit
    await kit.close()


async def named(kit, name="web", **facts):
    return (await kit.call(api.SERVICE_GET, api.ServiceGetRequest(name=name, **facts))).instances


async def three(kit, count=3):
    """A job with allocations that offer `web`."""
    node = await new_node(kit)
    await kit.run_and_settle(make_job("web", count=count, group={"services": (Service(name="web"),)}))
    for at, alloc in enumerate(kit.allocs("web")):
        await offer(kit, node, alloc, instance(alloc, port=80 + at))
    return node


async def test_instances_are_listed_with_their_owner_whatever_the_node_says(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job("web"))
    (alloc,) = kit.allocs("web")
    await offer(kit, node, alloc, instance(alloc, namespace="other", job_id="other", node_id="other"))
    (found,) = await named(kit)
    assert (found.namespace, found.job_id, found.node_id, found.alloc_id) == (
        "default",
        "web",
        node.id,
        alloc.id,
    )


async def test_an_equal_report_writes_nothing(kit):
    node = await three(kit, count=1)
    before, index = await named(kit), kit.server.context.state.index
    (alloc,) = kit.allocs("web")
    await offer(kit, node, alloc, instance(alloc))
    assert await named(kit) == before and kit.server.context.state.index == index


async def test_all_statuses_are_listed_and_programs_ask_for_those_that_work(kit):
    node = await three(kit)
    for alloc, status in zip(
        kit.allocs("web"), (Health.PASSING, Health.FAILING, Health.PENDING), strict=True
    ):
        await offer(kit, node, alloc, instance(alloc, status=status, tags=(str(status),)))
    assert len(await named(kit)) == 3 and len(await named(kit, passing=True)) == 1
    (row,) = (await kit.call(api.SERVICE_LIST, api.Query())).services
    assert row.instances == {"passing": 1, "failing": 1, "pending": 1}
    assert row.tags == ("failing", "passing", "pending")
    assert not (await kit.call(api.SERVICE_LIST, api.Query(prefix="x"))).services


@pytest.mark.parametrize("end", ["complete", "failed", "lost", "collected"])
async def test_they_go_with_their_allocation(kit, end):
    node = await three(kit, count=1)
    (alloc,) = kit.allocs("web")
    if end == "lost":
        kit.server.leader.nodes.heartbeats.expiry_s = 0.1
        await kit.until("it to be lost", lambda: kit.allocs("web")[0].client_status == ClientStatus.LOST)
        assert not await named(kit)
        return
    await offer(
        kit, node, alloc, instance(alloc), status=ClientStatus("failed" if end == "failed" else "complete")
    )
    assert not await named(kit)


async def test_a_drain_takes_the_old_instance_away_before_the_new_one_may_start(kit):
    old_node = await three(kit, count=1)
    (old,) = kit.allocs("web")
    next_node = await kit.node("n2", attributes={**make_node().attributes, ATTRIBUTE: str(LEVEL)})
    old = replace(old, deployment_status=AllocHealth(healthy=True, timestamp_ns=time_ns()))
    await offer(kit, old_node, old, instance(old))
    drain = api.NodeDrainRequest(node_id=old_node.id, drain_spec=api.DrainSpec(deadline_ns=3600 * NS_PER_S))
    await kit.call(api.NODE_DRAIN, drain)
    new = await kit.until("the next", lambda: next((a for a in kit.allocs("web") if a.id != old.id), None))

    async def held():
        request = api.NodeAllocsRequest(node_id=next_node.id, secret_id=next_node.secret_id)
        return (await kit.call(api.NODE_ALLOCS, request)).held

    # the node takes the instance away first, then waits for the delays of its group and tasks
    await offer(kit, old_node, old)
    assert new.node_id == next_node.id and not await named(kit) and await held() == (new.id,)
    await offer(kit, old_node, old, status=ClientStatus.COMPLETE)
    assert await held() == ()
    await offer(kit, next_node, new, instance(new))
    assert [found.alloc_id for found in await named(kit)] == [new.id]


async def test_a_lost_node_takes_its_instances_along_in_the_entry_that_makes_the_replacement(kit):
    lost_node = await three(kit, count=1)
    (old,) = kit.allocs("web")
    next_node = await kit.node("n2", attributes={**make_node().attributes, ATTRIBUTE: str(LEVEL)})
    heartbeats = kit.server.leader.nodes.heartbeats
    heartbeats.beat(lost_node.id, monotonic() - heartbeats.expiry_s - 1)
    heartbeats.beat(next_node.id, monotonic())
    new = await kit.until("the next", lambda: next((a for a in kit.allocs("web") if a.id != old.id), None))
    answer = await kit.call(api.SERVICE_GET, api.ServiceGetRequest(name="web"))
    assert (answer.instances, answer.index) == ((), new.create_index)


async def test_a_choice_is_the_same_for_each_client(kit):
    await three(kit)
    chosen = await named(kit, choose="2|abc")
    assert len(chosen) == 2 and await named(kit, choose="2|abc") == chosen
    assert len({(await named(kit, choose=f"1|{key}"))[0].id for key in range(20)}) > 1
    assert len(await named(kit, choose="9|a")) == 3 and await named(kit, choose="0|a") == ()
    for wrong in ("-1|a", "a", "2|", "x|a", "²|a"):
        with pytest.raises(InvalidInput, match="NUMBER"):
            await named(kit, choose=wrong)


async def test_an_instance_is_removed_by_hand_once(kit):
    node = await three(kit, count=1)
    (found,) = await named(kit)
    request = api.ServiceDeleteRequest(name="web", id=found.id)
    await kit.call(api.SERVICE_DELETE, request)
    assert not await named(kit)
    with pytest.raises(NotFound, match="no instance"):
        await kit.call(api.SERVICE_DELETE, request)
    (alloc,) = kit.allocs("web")
    await offer(kit, node, alloc, status=ClientStatus.COMPLETE)


async def test_a_follower_of_one_service_is_woken_for_it_alone(kit):
    node = await three(kit, count=1)
    (alloc,) = kit.allocs("web")
    index = (await kit.call(api.SERVICE_GET, api.ServiceGetRequest(name="web"))).index
    waiting = asyncio.ensure_future(
        kit.call(api.SERVICE_GET, api.ServiceGetRequest(name="web", min_query_index=index))
    )
    await offer(kit, node, alloc, instance(alloc), instance(alloc, name="other"))
    assert not (await asyncio.wait([waiting], timeout=0.1))[0]
    await offer(kit, node, alloc, instance(alloc, port=90), instance(alloc, name="other"))
    answer = await asyncio.wait_for(waiting, 5)
    assert answer.instances[0].port == 90 and answer.index > index


async def test_a_snapshot_holds_them(kit):
    await three(kit)
    state = kit.server.context.state
    restored = State.restore(state.snapshot().pieces())
    assert restored.services.named("default", "web") == state.services.named("default", "web")
    assert restored.services.index("default", "web") >= state.services.index("default", "web")


async def test_why_names_what_runs_and_does_not_answer(kit):
    node = await three(kit, count=2)
    first, second = kit.allocs("web")
    await offer(kit, node, first, instance(first, status=Health.FAILING))
    await offer(kit, node, second, instance(second, status=Health.PASSING))
    found = await kit.why("web")
    told = [line for group in found.groups for line in group.lines if "checks" in line]
    assert len(told) == 1 and first.name in told[0] and "the checks of web are failing" in told[0]


async def test_instances_on_an_unreachable_node_are_not_offered_until_it_is_back(kit):
    node = await new_node(kit)
    group = {
        "services": (Service(name="web"),),
        "disconnect": DisconnectStrategy(lost_after_ns=3600 * NS_PER_S),
    }
    await kit.run_and_settle(make_job("web", group=group))
    (alloc,) = kit.allocs("web")
    await offer(kit, node, alloc, instance(alloc))
    index = (await kit.call(api.SERVICE_GET, api.ServiceGetRequest(name="web"))).index
    waiting = asyncio.ensure_future(named(kit, min_query_index=index, max_query_time_ns=60 * NS_PER_S))
    heartbeats = kit.server.leader.nodes.heartbeats
    usual, heartbeats.expiry_s = heartbeats.expiry_s, 0.1
    assert await asyncio.wait_for(waiting, 30) == ()
    assert not (await kit.call(api.SERVICE_LIST, api.Query())).services
    await kit.until("unknown", lambda: kit.server.context.state.alloc(alloc.id).client_status == "unknown")
    heartbeats.expiry_s = usual
    await kit.beat(node)
    assert not await named(kit), "the node has not said yet what still runs"
    await offer(kit, node, alloc, instance(alloc))
    await kit.beat(node)
    assert len(await named(kit)) == 1


async def test_a_report_without_services_removes_those_of_before(kit):
    node = await three(kit, count=1)
    await kit.report(node, kit.allocs("web")[0], ClientStatus.RUNNING)
    assert not await named(kit)


async def test_dns_finds_a_service_in_every_spelling(kit):
    node = await three(kit, count=2)
    first, second = kit.allocs("web")

    async def found(name, any_case=True):
        want = api.Want(kind=api.SourceKind.SERVICE, name=name, any_case=any_case)
        request = api.SourcesRequest(node_id=node.id, secret_id=node.secret_id, wants=(want,))
        (answer,) = (await kit.call(api.NODE_SOURCES, request)).found
        return answer.index, sorted(each.service_name for each in answer.instances)

    await offer(kit, node, first, instance(first, "Billing-API"))
    await offer(kit, node, second, instance(second, "billing-api"))
    index, both = await found("BILLING-api")
    assert both == ["Billing-API", "billing-api"]
    assert (await found("billing-api", any_case=False))[1] == ["billing-api"]
    await offer(kit, node, first)
    later, left = await found("billing-api")
    assert later > index and left == ["billing-api"]


async def test_an_instance_that_warns_is_found(kit):
    node = await three(kit, count=1)
    (alloc,) = kit.allocs("web")
    await offer(kit, node, alloc, instance(alloc, status=Health.WARNING))
    assert len(await named(kit, passing=True)) == 1
    want = api.Want(kind=api.SourceKind.SERVICE, name="web")
    request = api.SourcesRequest(node_id=node.id, secret_id=node.secret_id, wants=(want,))
    assert (await kit.call(api.NODE_SOURCES, request)).found[0].instances[0].status == Health.WARNING
