"""Traffic follows instances when a version changes routes, and protection does not wait for them."""

import asyncio
from dataclasses import replace

import pytest

from daemon.api import catalog as api
from daemon.model.networking.route import NO_TLS, Route
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.operator import Refused
from tests.sim.mixed.story import story

OLD = "shop.example.com"
NEW = "store.example.com"
OFFICE = ("10.0.0.0/8",)


def route(host=OLD, path="/", **fields):
    return Route(host=host, path=path, tls=NO_TLS, **fields)


SHOP = Application("shop", count=2, start_s=6)
RENAMED = (route(NEW, redirect_from=(OLD,)),)


@story(SHOP)
async def test_a_host_name_becomes_a_redirect_when_its_instances_are_gone(user):
    before = set(user.tasks)
    await user.deploy(SHOP, routes=RENAMED)
    await asyncio.sleep(2)
    assert user.frontend(OLD).redirect_to == ""
    assert set() < set(user.reached(NEW)) < before
    await user.until_deployed()
    assert user.frontend(OLD).redirect_to == NEW
    assert user.fewest == 1


@pytest.mark.thorough
@pytest.mark.parametrize("canaries", [0, 1])
@pytest.mark.parametrize(
    "routes", [RENAMED, (route(NEW),), (route(path="/v2"),), (route(), route(path="/x"))]
)
@story(SHOP)
async def test_a_failed_deployment_leaves_the_old_routes(user, routes, canaries):
    await user.deploy(SHOP, routes=routes, is_broken=True, canaries=canaries)
    await user.until_deployed("failed")
    assert user.frontend(OLD).redirect_to == ""
    assert len(user.reached(path="/x")) == user.fewest == 1 + canaries


@pytest.mark.thorough
@pytest.mark.parametrize("auto_revert", [False, True])
@pytest.mark.parametrize(
    "routes",
    [
        (route(allow=OFFICE),),
        (route(), route(path="/admin", allow=OFFICE)),
        (route(NEW, allow=OFFICE),),
        (route(NEW), route(NEW, "/admin", allow=OFFICE)),
    ],
)
@story(SHOP)
async def test_a_protection_applies_at_once_and_survives_a_failure(user, routes, auto_revert):
    await user.deploy(SHOP, routes=routes, is_broken=True, canaries=1, auto_revert=auto_revert)
    for _ in range(75):
        await asyncio.sleep(1)
        assert user.frontend(path="/admin").route.allow == OFFICE
        assert user.frontend(path="/").route.allow == routes[0].allow
        assert len(user.reached(path="/admin")) == 2
    await user.until_deployed("successful" if auto_revert else "failed")


@pytest.mark.thorough
@pytest.mark.parametrize("auto_revert", [False, True])
@story(replace(SHOP, routes=(route(), route(NEW))))
async def test_a_removal_applies_at_once_and_survives_a_failure(user, auto_revert):
    await user.deploy(SHOP, is_broken=True, canaries=1, auto_revert=auto_revert)
    for _ in range(75):
        await asyncio.sleep(1)
        assert user.frontend(NEW) is None
    await user.until_deployed("successful" if auto_revert else "failed")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "routes",
    [(route(), route(path="/admin", public=True)), (route(NEW, redirect_from=(OLD,), public=True),)],
)
@story(replace(SHOP, routes=(route(), route(path="/admin", allow=OFFICE))))
async def test_old_instances_keep_a_protection_that_the_new_version_drops(user, routes):
    before = set(user.tasks)
    await user.deploy(SHOP, routes=routes)
    for _ in range(40):
        await asyncio.sleep(1)
        for host in (OLD, NEW):
            if before & set(user.reached(host, "/admin")):
                assert user.frontend(host, "/admin").route.allow == OFFICE
    assert user.frontend(path="/admin").route.allow == ()


@pytest.mark.thorough
@story(replace(SHOP, routes=(route(), route(path="/api", strip_path=True))))
async def test_each_version_gets_the_path_that_it_expects(user):
    before = set(user.tasks)
    await user.deploy(SHOP, routes=(route(), route(path="/api")))
    for _ in range(40):
        await asyncio.sleep(1)
        is_stripped = user.frontend(path="/api").route.strip_path
        assert {task in before for task in user.reached(path="/api")} == {is_stripped}
    assert not is_stripped


@pytest.mark.thorough
@story(replace(SHOP, routes=(route(), route(NEW))))
async def test_another_job_may_take_a_route_that_only_old_instances_have(user):
    await user.deploy(SHOP, routes=(route(), route("third.example.com")), canaries=1)
    await user.deploy(replace(SHOP, name="other"), routes=(route(NEW),))
    await asyncio.sleep(15)
    assert {task.config.job_id for task in user.reached(NEW)} == {"other"}


@pytest.mark.thorough
@story(SHOP)
async def test_a_renamed_group_that_never_starts_leaves_the_old_one(user):
    await user.deploy(SHOP, group="renamed", is_broken=True)
    await user.until_deployed("failed")
    assert 'The removed group "group" serves its routes' in (await user.why()).waits[0]
    await user.deploy(SHOP, group="renamed")
    await user.until_deployed()
    await user.until(lambda: len(user.tasks) == 2, limit_s=10)
    assert user.fewest == 2


@pytest.mark.thorough
@story(replace(SHOP, count=1, volume_names=("data",)))
async def test_a_renamed_group_does_not_share_its_volume_with_the_old_one(user):
    job = service_job(replace(user.app, group="renamed"))
    plan = await user.call(api.JOB_PLAN, api.JobPlanRequest(job=job))
    assert 'both use the volume "data"' in plan.warnings[0]
    [old] = user.tasks
    await user.run_job(job)
    await user.until_deployed()
    [new] = user.tasks
    assert old.ended_s < new.started_s


@pytest.mark.thorough
@story(SHOP)
async def test_a_job_hands_its_route_to_the_one_that_replaces_it(user):
    store = replace(SHOP, name="store", routes=(route(),))
    with pytest.raises(Refused, match="has the requests"):
        await user.deploy(store)
    await user.call(api.JOB_REGISTER, api.JobRegisterRequest(job=service_job(store), replaces=("shop",)))
    await user.until_deployed(app=store)
    await asyncio.sleep(1)
    assert {task.config.job_id for task in user.reached()} == {"store"}
    await user.purge_job("shop")
    await user.until_gone(user.tasks)
    assert user.fewest == 2


@pytest.mark.thorough
@story(SHOP)
async def test_the_protection_of_a_job_that_replaces_another_applies_at_once(user):
    store = replace(SHOP, name="store", routes=(route(allow=OFFICE),))
    await user.call(api.JOB_REGISTER, api.JobRegisterRequest(job=service_job(store), replaces=("shop",)))
    await asyncio.sleep(2)
    assert user.frontend().route.allow == OFFICE
    assert set(user.reached()) == set(user.tasks)


@story(replace(SHOP, routes=(route(allow=OFFICE),)))
async def test_a_job_that_replaces_another_does_not_drop_its_protection(user):
    store = service_job(replace(SHOP, name="store", routes=(route(),)))
    with pytest.raises(Refused, match="public = true"):
        await user.call(api.JOB_REGISTER, api.JobRegisterRequest(job=store, replaces=("shop",)))


@pytest.mark.thorough
@story(replace(SHOP, routes=(route(), route(path="/api", strip_path=True))))
async def test_a_new_route_below_a_stripped_prefix_begins_with_its_own_instances(user):
    before = set(user.tasks)
    await user.deploy(SHOP, routes=(*user.app.routes, route(path="/api/v2")))
    await asyncio.sleep(2)
    assert user.frontend(path="/api/v2").route.path == "/api"
    await user.until(lambda: user.frontend(path="/api/v2").route.path == "/api/v2")
    reached = set(user.reached(path="/api/v2"))
    assert reached and not reached & before


@story(Application("shop", count=2, start_s=4))
async def test_a_canary_gets_no_requests_before_its_promotion(user):
    stable = user.tasks
    await user.deploy(user.app, canaries=1)
    await asyncio.sleep(40)
    assert [task.responds for task in user.tasks] == [True] * 3
    assert sorted(map(id, user.reached())) == sorted(map(id, stable))


@pytest.mark.parametrize("strip_path", [False, True])
@story(replace(SHOP, routes=(route(), route(path="/app"))))
async def test_a_route_says_when_its_canaries_cannot_get_their_share(user, strip_path):
    routes = (route(), route(path="/app", strip_path=strip_path, canary_percent=40))
    await user.deploy(SHOP, routes=routes, canaries=1)
    await asyncio.sleep(30)
    listed = await user.call(api.ROUTE_LIST, api.ROUTE_LIST.request())
    assert ("canaries get no requests" in str(listed)) is strip_path
