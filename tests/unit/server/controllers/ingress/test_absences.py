"""When the ingress nodes hold requests or show a page, and when a route's last instance may stop."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.ingress import IngressReport
from daemon.model.policies import SECOND
from tests.support.serverkit import make_job
from tests.unit.server.controllers.ingress.test_routes import Cluster, job


@pytest.fixture
async def kit():
    kit = await Cluster().start()
    kit.edge = await kit.node(attributes={"kernel.name": "linux", ATTRIBUTE: str(LEVEL)})
    await kit.do(api.INGRESS_APPROVE, id=kit.edge.id)
    await kit.serve(await submit(kit, "1"))
    yield kit
    await kit.close()


async def submit(kit, version):
    """The new allocation."""
    await kit.do(api.JOB_REGISTER, job=replace(job(tls="none"), meta={"version": version}))
    await asyncio.sleep(1)
    allocs = kit.server.context.state.allocs_by_job("default", "shop")
    return next(alloc for alloc in allocs if not alloc.terminal)


async def table(kit):
    await asyncio.sleep(1)
    return await kit.watch()


@pytest.mark.parametrize("does_successor_fail", [False, True])
async def test_requests_wait_for_a_successor_until_it_serves_or_fails(kit, does_successor_fail):
    assert not (await table(kit)).awaited
    successor = await submit(kit, "2")
    news = await table(kit)
    assert news.awaited == tuple(news.pools)
    if does_successor_fail:
        failed = replace(successor, client_status=ClientStatus.FAILED)
        await kit.do(
            api.NODE_UPDATE_ALLOC, node_id=kit.edge.id, secret_id=kit.edge.secret_id, updates=(failed,)
        )
    else:
        await kit.serve(successor)
    assert not (await table(kit)).awaited


async def test_the_last_instance_may_stop_when_every_ingress_node_is_done_with_it(kit):
    second = await kit.node("n2")
    await kit.do(api.INGRESS_APPROVE, id=second.id)
    await kit.do(api.JOB_SCALE, job_id="shop", group=job().task_groups[0].name, count=0)
    news = await table(kit)
    (departure,) = news.departures
    assert not news.awaited

    async def is_released(node):
        own = {"node_id": node.id, "secret_id": node.secret_id}
        return (await kit.do(api.NODE_AWAIT_RELEASE, **own, alloc_id=departure.alloc_id)).is_released

    await kit.watch(second)
    for node in (kit.edge, second):
        assert not await is_released(kit.edge)
        await kit.watch(node, report=IngressReport(released=(departure.id,)))
    assert await is_released(kit.edge) and not await is_released(second)


async def ask(kit, departure, **fields):
    own = {"node_id": kit.edge.id, "secret_id": kit.edge.secret_id}
    return await kit.do(api.NODE_AWAIT_RELEASE, **own, alloc_id=departure.alloc_id, **fields)


async def test_an_instance_serves_again_until_its_slow_request_ends_and_is_then_released_anew(kit):
    pools = (await table(kit)).pools
    await submit(kit, "2")
    (departure,) = (await table(kit)).departures
    slow = IngressReport(slow=(departure.id,))
    await kit.watch(report=slow)
    assert (await ask(kit, departure)).needs_overtime

    overtime = asyncio.create_task(ask(kit, departure, wants_overtime=True, max_query_time_ns=30 * SECOND))
    await asyncio.sleep(1)
    assert (await kit.watch(report=slow)).pools == pools

    await kit.watch(report=IngressReport(released=(departure.receipt,)))
    await overtime
    await asyncio.sleep(1)
    assert not (await ask(kit, departure)).is_released
    news = await kit.watch(report=slow)
    assert not any(news.pools.values()) and not (await ask(kit, departure)).needs_overtime
    await kit.watch(report=IngressReport(released=(news.departures[0].receipt,)))
    assert (await ask(kit, departure)).is_released


@pytest.mark.parametrize("change", ["scale to 0", "edit the route"])
async def test_no_overtime_serves_a_route_that_is_ended_or_edited(kit, change):
    if change == "scale to 0":
        await kit.do(api.JOB_SCALE, job_id="shop", group=job().task_groups[0].name, count=0)
    else:
        await kit.do(
            api.JOB_REGISTER, job=replace(job(tls="none", allow=("10.0.0.0/8",)), meta={"version": "2"})
        )
    (departure,) = (await table(kit)).departures
    await kit.watch(report=IngressReport(slow=(departure.id,)))
    assert not (await ask(kit, departure)).needs_overtime


async def test_a_maintenance_outlasts_a_stop_and_ends_with_a_purge(kit):
    await kit.do(api.JOB_MAINTENANCE, job_id="shop", enabled=True, allow=("10.0.0.1",))
    await kit.do(api.JOB_OUTAGE_PAGE, job_id="shop", page="Sorry")
    await kit.do(api.JOB_DEREGISTER, id="shop")
    config = (await table(kit)).config
    (pages,) = config.pages
    assert config.frontends and (pages.outage_page, pages.maintenance.allow) == ("Sorry", ("10.0.0.1/32",))
    assert (await kit.do(api.JOB_GET, id="shop")).in_maintenance
    (route,) = (await kit.do(api.ROUTE_LIST)).routes
    assert route.in_maintenance and not route.problems and route.outdated_nodes == (kit.edge.name,)

    await kit.do(api.JOB_REGISTER, job=job("other", tls="none"))
    assert [each.job_id for each in (await table(kit)).config.frontends] == ["other"]
    (alloc,) = kit.server.context.state.allocs_by_job("default", "shop")
    ended = replace(alloc, client_status=ClientStatus.COMPLETE)
    await kit.do(api.NODE_UPDATE_ALLOC, node_id=kit.edge.id, secret_id=kit.edge.secret_id, updates=(ended,))
    await kit.do(api.JOB_DEREGISTER, id="shop", purge=True)
    assert not (await table(kit)).config.pages


async def test_a_page_is_refused_if_it_is_faulty_or_would_be_ignored(kit):
    for fields in ({"page": "ä" * 32769}, {"allow": ("10.0.0.1/8",)}, {"allow": ("::1",) * 101}):
        with pytest.raises(InvalidInput):
            await kit.do(api.JOB_MAINTENANCE, job_id="shop", enabled=True, **fields)
    await kit.do(api.JOB_REGISTER, job=make_job("worker"))
    with pytest.raises(Conflict, match="has no route"):
        await kit.do(api.JOB_MAINTENANCE, job_id="worker", enabled=True)
    old = await kit.node("n2", attributes={ATTRIBUTE: "6"})
    await kit.do(api.INGRESS_APPROVE, id=old.id)
    with pytest.raises(Conflict, match="would ignore"):
        await kit.do(api.JOB_MAINTENANCE, job_id="shop", enabled=True)
    await kit.do(api.JOB_MAINTENANCE, job_id="shop")
