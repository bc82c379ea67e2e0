"""A new instance must respond before it replaces another, and one that has crashed must keep running for a while."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.networking.service import Check
from daemon.model.policies import SECOND
from plugins.driver import ExitResult
from tests.sim.mixed import operations
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.on_call import OnCall
from tests.sim.mixed.story import story

CHECKED = Application("shop", count=2, start_s=4, deadline_s=90)
UNCHECKED = dataclasses.replace(CHECKED, check_path="")
thorough = pytest.mark.thorough


def running_for(app, run_for):
    """Its next version, which exits with 3 after this time."""
    job = service_job(app)
    [group] = job.task_groups
    tasks = tuple(
        replace(task, config=task.config | {"run_for": run_for, "exit_code": 3}) for task in group.tasks
    )
    return replace(job, task_groups=(replace(group, tasks=tasks),))


def watch_responses(user):
    """The moments at which no instance has responded."""
    outages = []
    user.observer.on_sample.append(
        lambda: any(task.responds for task in user.tasks) or outages.append(user.observer.now_s)
    )
    return outages


@pytest.mark.parametrize(
    "run_for", ["8s", pytest.param("40s", marks=thorough), pytest.param("1h", marks=thorough)]
)
@story(UNCHECKED)
@pytest.mark.thorough
async def test_a_release_that_never_responds_leaves_a_good_instance(user, run_for):
    outages = watch_responses(user)
    await user.run_job(running_for(dataclasses.replace(user.app, is_broken=True), run_for))
    await user.until_deployed("failed")
    assert not outages
    assert all(task.responds for task in user.reached())
    cause = "has not responded" if run_for == "1h" else "Exit Code: 3"
    assert cause in str(await user.why())


@thorough
@story(UNCHECKED)
async def test_the_message_about_a_release_that_never_responds_names_the_way_back(user):
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, is_broken=True)
    await asyncio.sleep(user.app.deadline_s)
    await on_call.is_told("job/default/shop", "encamp job revert .*shop 0")


@story(UNCHECKED)
@pytest.mark.thorough
async def test_a_slow_start_without_a_check_is_awaited(user):
    outages = watch_responses(user)
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, start_s=70)
    await user.until_deployed()
    assert not outages
    await on_call.hears_nothing(60)


@thorough
@story(UNCHECKED)
async def test_a_drain_awaits_the_first_response_too(user):
    await user.deploy(user.app, start_s=40)
    await user.until_deployed()
    outages = watch_responses(user)
    before = user.tasks
    for task in before:
        await user.drain(task)
    await user.until_gone(before)
    assert not outages


@thorough
@pytest.mark.parametrize("route", [{"protocol": "h2c"}, {"probe": False}])
@story(UNCHECKED)
async def test_these_routes_do_not_wait_for_a_response(user, route):
    for node in user.cluster.nodes:
        node.proxy.is_behind_firewall = True
    await user.deploy(user.app, start_s=0, routes=(Route(host=user.app.host, tls=NO_TLS, **route),))
    await user.until_deployed()


@thorough
@story(UNCHECKED)
async def test_the_wait_ends_with_the_last_ingress_node(user):
    user.observer.on_sample.clear()
    for node in user.cluster.nodes:
        node.proxy.is_behind_firewall = True
    await user.deploy(user.app, start_s=0)
    await asyncio.sleep(30)
    assert "cannot connect to" in str(await user.call(api.ROUTE_LIST, api.RouteListRequest()))
    assert "cannot connect to" in str((await user.why()).waits)
    assert (await user.latest_deployment(user.app)).status == "running"
    for node in user.cluster.nodes:
        await user.call(api.INGRESS_APPROVE, api.IngressApproveRequest(id=node.identity.node_id, revoke=True))
    await user.until_deployed()


@thorough
@story(CHECKED)
async def test_an_instance_that_passes_its_check_behind_nat_is_reported_without_a_visitor(user):
    on_call = await OnCall.begin(user)
    for node in user.cluster.nodes:
        node.proxy.is_behind_firewall = True
    await user.deploy(user.app)
    await on_call.is_told("route/shop.example.com/unreachable", "cannot connect to .*NAT")
    for node in user.cluster.nodes:
        node.proxy.is_behind_firewall = False
    await on_call.hears_of_recovery()


@story(CHECKED)
async def test_an_instance_that_has_crashed_releases_the_next_step_after_30_s(user):
    old = user.tasks
    await user.deploy(user.app)
    await user.until(lambda: set(user.tasks) - set(old))
    [crashed] = set(user.tasks) - set(old)
    crashed.end(ExitResult(exit_code=1))
    await user.until(lambda: set(user.tasks) - set(old))
    [restarted] = set(user.tasks) - set(old)
    await user.until_deployed()
    assert 30 <= max(task.signalled_s for task in old) - restarted.started_s < 40


@thorough
@story(CHECKED)
async def test_so_does_the_replacement_of_one_that_has_failed(user):
    old = user.tasks
    job = service_job(dataclasses.replace(user.app, release=2))
    [group] = job.task_groups
    no_restart = replace(group.restart_policy, attempts=0, mode="fail")
    tasks = tuple(replace(task, restart_policy=no_restart) for task in group.tasks)
    await user.run_job(replace(job, task_groups=(replace(group, restart_policy=no_restart, tasks=tasks),)))
    await user.until(lambda: set(user.tasks) - set(old))
    [failed] = set(user.tasks) - set(old)
    failed.end(ExitResult(exit_code=1))
    await user.until(lambda: set(user.tasks) - set(old))
    [replacement] = set(user.tasks) - set(old)
    await user.until_deployed()
    assert replacement.config.alloc_id != failed.config.alloc_id
    assert 30 <= max(task.signalled_s for task in old) - replacement.started_s < 45


@story(UNCHECKED)
@pytest.mark.thorough
async def test_a_restart_awaits_the_first_response_too(user):
    await user.deploy(user.app, start_s=40)
    await user.until_deployed()
    on_call = await OnCall.begin(user)
    outages = watch_responses(user)
    before = user.tasks
    await user.perform(operations.restart)
    await user.until_gone(before)
    await on_call.hears_nothing(90)
    assert not outages
    assert all(task.responds for task in user.tasks)


@pytest.mark.parametrize("broken", [0, pytest.param(1, marks=thorough)])
@story(CHECKED)
async def test_an_optional_check_does_not_excuse_a_required_one(user, broken):
    def with_optional_check(app):
        job = service_job(app)
        [group] = job.task_groups
        optional = Check(
            name="optional", type="tcp", interval_ns=2 * SECOND, timeout_ns=SECOND, on_update="ignore"
        )
        service = replace(group.services[0], checks=(*group.services[0].checks, optional))
        tasks = tuple(replace(task, env=task.env | {"OPENS_PORT": "at once"}) for task in group.tasks)
        return replace(job, task_groups=(replace(group, services=(service,), tasks=tasks),))

    await user.run_job(with_optional_check(user.app))
    await user.until_deployed()
    await user.hang(user.tasks[broken])
    outages = watch_responses(user)
    await user.run_job(with_optional_check(dataclasses.replace(user.app, release=2)))
    await user.until_deployed()
    assert not outages
