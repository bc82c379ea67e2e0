"""A route moves to another group or job, and its old instances serve it until the new ones do."""

import asyncio
from dataclasses import replace

import pytest
from msgspec import structs

from daemon.api import catalog as api
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.releases.dependency import Dependency
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.operator import Refused
from tests.sim.mixed.story import story

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=3, start_s=10)
#: what else happens to the group that loses its route; None: it is removed.
FATES = [{}, {"release": 1}, {"count": 0}, None]


def group(**changes):
    return service_job(replace(SHOP, **changes)).task_groups[0]


def unrouted(**changes):
    routed = group(**changes)
    return structs.replace(routed, services=(structs.replace(routed.services[0], routes=()),))


def job_of(*groups):
    return structs.replace(service_job(SHOP), task_groups=groups)


def with_front(fate, **changes):
    remaining = [] if fate is None else [unrouted(**fate)]
    return job_of(group(group="front", **changes), *remaining)


def groups_reached(user):
    return [task.config.alloc_name.removeprefix("shop.").partition("[")[0] for task in user.reached()]


async def expect_handover(user, job):
    await user.run_job(job)
    await user.until_deployed()
    await user.until(lambda: groups_reached(user) == ["front"] * 3, limit_s=10)
    assert user.fewest >= 2


@pytest.mark.parametrize("fate", FATES)
@story(SHOP)
async def test_a_new_group_takes_over(user, fate):
    await expect_handover(user, with_front(fate))


@pytest.mark.parametrize("fate", FATES)
@story(SHOP)
async def test_an_existing_group_takes_over_in_its_update(user, fate):
    await user.run_job(job_of(group(), unrouted(group="front")))
    await user.until_deployed()
    await expect_handover(user, with_front(fate, release=1))


@pytest.mark.parametrize("release", [0, 1])
@story(SHOP)
async def test_the_new_group_may_depend_on_the_old_one(user, release):
    front = structs.replace(group(group="front"), depends_on=(Dependency(group="group"),))
    await expect_handover(user, job_of(front, unrouted(release=release)))


@story(SHOP)
async def test_groups_that_swap_their_routes_do_not_wait_for_each_other(user):
    other = (Route(host="other.example.com", tls=NO_TLS),)
    await user.run_job(job_of(group(), group(group="front", routes=other)))
    await user.until_deployed()
    await expect_handover(user, job_of(group(routes=other), group(group="front")))


async def drain(user, task):
    await user.drain(task)
    await user.until_gone([task])


async def force_drain(user, task):
    await user.drain_now(task)


async def cut_power(user, task):
    next(node for node in user.cluster.nodes if node.machine is task.machine).reboot()


async def brief_hang(user, task):
    await user.hang(task)
    task.resume()


@pytest.mark.parametrize("event", [drain, force_drain, cut_power, brief_hang])
@pytest.mark.parametrize("fate", FATES)
@story(SHOP)
async def test_the_old_instances_are_maintained_after_the_new_group_has_failed(user, fate, event):
    await user.run_job(with_front(fate, is_broken=True))
    await user.until_deployed("failed")
    serving = user.reached()
    assert len(serving) >= 2
    assert "job revert" in (await user.why()).waits[0]
    ingress = user.cluster.nodes[0].machine
    await event(user, next(task for task in serving if task.machine is not ingress))
    await user.until(lambda: len(user.reached()) == len(serving), limit_s=90)
    assert user.fewest == len(serving) - 1
    await user.run_job(with_front(fate))
    await user.until(lambda: groups_reached(user) == ["front"] * 3)


@story(SHOP)
async def test_the_plan_says_that_a_new_group_has_no_canaries(user):
    plan = await user.call(api.JOB_PLAN, api.JobPlanRequest(job=with_front(None, canaries=1)))
    assert "without canaries" in plan.warnings[0]


@story(SHOP)
async def test_the_plan_says_that_a_service_without_a_route_is_not_handed_over(user):
    plan = await user.call(api.JOB_PLAN, api.JobPlanRequest(job=job_of(unrouted(group="renamed"))))
    assert 'service "shop" will be unavailable until group "renamed" has started' in plan.warnings[-1]


@story(SHOP)
async def test_a_longer_path_of_another_job_begins_with_its_first_instance(user):
    blog = replace(SHOP, name="blog", routes=(Route(host=SHOP.host, path="/blog", tls=NO_TLS),))
    await user.deploy(blog)
    for _ in range(30):
        await asyncio.sleep(1)
        assert user.reached(path="/blog")
    assert {task.config.job_id for task in user.reached(path="/blog")} == {"blog"}
    await user.hang(*user.reached(path="/blog"))
    assert not user.reached(path="/blog")


@story(replace(SHOP, count=2))
async def test_the_last_instance_with_the_route_is_neither_restarted_nor_moved(user):
    await user.run_job(with_front({"count": 2, "release": 1}, is_broken=True))
    await user.until_deployed("failed")
    # the checker of the budget knows only jobs with one group
    user.world.on_stop_signal.clear()
    [last] = user.reached()
    with pytest.raises(Refused):
        await user.restart(SHOP, timeout_s=40, group="group")
    await user.drain(last)
    await asyncio.sleep(40)
    assert last.responds
    assert "1 with a route that another group has not taken over" in str((await user.why()).waits)


@story(replace(SHOP, count=1, request_s=20))
async def test_a_restart_waits_for_the_requests_of_a_route_that_has_just_moved(user):
    [old] = user.tasks
    await user.run_job(with_front({"count": 1, "request_s": 20}))
    await user.until(lambda: old not in user.reached())
    await user.restart(SHOP, timeout_s=60, group="group")
    assert old.signalled_s >= old.busy_until_s


@story(SHOP)
async def test_the_restart_of_a_job_without_routes_waits_for_an_agent(user):
    user.observer.on_sample.clear()
    await user.run_job(job_of(unrouted()))
    await user.until_deployed()
    before = user.tasks
    node = user.node_of(SHOP, 0)
    node.machine.terminate()
    user.world.later(20, node.boot)
    await asyncio.sleep(1)
    await user.restart(SHOP, timeout_s=60)
    assert not any(task.is_running for task in before)
