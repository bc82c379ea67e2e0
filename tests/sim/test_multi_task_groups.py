"""Restarts in groups whose requests pass through several tasks, or that have several services."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.policies import SECOND, Lifecycle
from tests.sim.mixed import operations
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=3, start_s=8)
PAIR = Application("pair", count=3, start_s=0, has_variable=True)
SIDECAR = Lifecycle(hook="prestart", sidecar=True)


async def run_pair(user, *, lifecycle, owner, delay_s=0, count=3, rolling=True):
    """The task `second` has the template. The result gets for each stop: is it routed, and how many are."""
    job = service_job(PAIR)
    [group] = job.task_groups
    [main] = group.tasks
    template = replace(main.templates[0], rolling=rolling)
    second = replace(main, name="second", lifecycle=lifecycle, templates=(template,))
    main = replace(main, templates=())
    if owner == "task":
        main = replace(main, services=group.services, shutdown_delay_ns=delay_s * SECOND)
        group = replace(group, services=())
    await user.put_variable(PAIR)
    await user.run_job(replace(job, task_groups=(replace(group, count=count, tasks=(main, second)),)))
    await user.until_deployed(app=PAIR)
    stops = []

    def note(task):
        routed = [other.config.alloc_id for other in user.cluster.nodes[0].proxy.targets(PAIR.host, "/")]
        stops.append((task.config.alloc_id in routed, len(routed)))

    user.world.on_stop_signal.append(note)
    return stops


async def restart_task(user):
    await user.restart(PAIR, timeout_s=60, task="second")


async def change_template(user):
    await user.put_variable(PAIR, password="changed")
    await asyncio.sleep(60)


@pytest.mark.parametrize("operation", [restart_task, change_template])
@pytest.mark.parametrize("lifecycle", [None, SIDECAR])
@pytest.mark.parametrize(("owner", "delay_s"), [("group", 0), ("task", 0), ("task", 5)])
@story(SHOP)
async def test_an_instance_leaves_its_route_before_any_task_restarts(
    user, operation, lifecycle, owner, delay_s
):
    stops = await run_pair(user, lifecycle=lifecycle, owner=owner, delay_s=delay_s)
    await operation(user)
    assert stops == [(False, 2)] * 3


@pytest.mark.parametrize(("count", "rolling"), [(1, True), (3, False)])
@story(SHOP)
async def test_the_restart_of_a_sidecar_does_not_empty_the_route(user, count, rolling):
    stops = await run_pair(user, lifecycle=SIDECAR, owner="group", count=count, rolling=rolling)
    await change_template(user)
    assert stops == [(True, count)] * count


async def deploy_with_metrics(user):
    job = service_job(dataclasses.replace(SHOP, release=1))
    [group] = job.task_groups
    [web] = group.services
    metrics = replace(web, name="metrics", routes=(), checks=(replace(web.checks[0], path="/metrics"),))
    await user.run_job(replace(job, task_groups=(replace(group, services=(web, metrics)),)))
    await user.until_deployed()


@story(SHOP)
async def test_a_restart_protects_the_route_although_another_service_fails_everywhere(user):
    await deploy_with_metrics(user)
    user.world.broken_paths.add("/metrics")
    await asyncio.sleep(5)
    before = user.tasks
    await user.perform(operations.restart)
    assert not any(task.is_running for task in before)
    # the route prefers the instances whose other service has passed before
    assert user.fewest == 1


@story(SHOP)
async def test_a_route_avoids_an_instance_whose_other_service_has_not_come_up(user):
    await deploy_with_metrics(user)
    restarted = user.tasks[0].config.alloc_id
    user.world.broken_paths.add("/metrics")
    await user.call(api.ALLOC_RESTART, api.AllocRestartRequest(id=restarted))
    await asyncio.sleep(30)
    assert [task.responds for task in user.tasks] == [True] * 3
    assert set(user.reached()) == set(user.tasks[1:])
    user.world.broken_paths.clear()
    await user.until(lambda: len(user.reached()) == 3, limit_s=10)
