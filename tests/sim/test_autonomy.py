"""Work outlives the control plane, and returns by itself."""

import asyncio
import dataclasses
from contextlib import ExitStack

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.commands.node.leave import drain_meta
from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import SECOND, Lifecycle, ReschedulePolicy, RestartPolicy
from daemon.model.releases.dependency import Dependency
from daemon.model.security.credentials import Identity
from plugins.driver import ExitResult
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story

SHOP = Application("shop", count=2, start_s=2, has_variable=True)
DATABASE = dataclasses.replace(SHOP, count=1, volume_names=("data",))

thorough = pytest.mark.thorough


@pytest.fixture(autouse=True)
def _unsigned_tokens(monkeypatch):
    """Simulated servers have no real signing key."""
    monkeypatch.setattr("daemon.server.variables.encrypter.Encrypter.sign", lambda *_: "a token")


def targets(user):
    """Where the last node sends requests, by its route and through the mesh."""
    proxy = user.cluster.nodes[-1].proxy
    routed = proxy.targets(user.app.host, "/")
    assert set(proxy.mesh_targets(user.app.name)) == set(routed)
    return routed


async def listed(user):
    return (await user.call(api.SERVICE_GET, api.SERVICE_GET.request(name=user.app.name))).instances


async def silence(user):
    """Kill the agent of the first instance, until the servers have given up its node."""
    node = user.node_of(user.app, 0)
    node.machine.kill()
    await asyncio.sleep(20)
    return node


def cut_all_power(user):
    for server in user.cluster.servers:
        server.machine.kill(power_cut=True)
    for node in user.cluster.nodes:
        node.reboot()


def boot(user, *agents):
    for agent in agents:
        user.cluster.faults.boot(agent)


def password(task):
    (files,) = (
        files for (root, _), files in task.machine.task_files.items() if root.name == task.config.alloc_id
    )
    return files["secrets/password"]


# ---- traffic ----


@thorough
@story(dataclasses.replace(SHOP, count=1, order="start-first"))
async def test_a_replacement_that_was_given_up_does_not_end_the_traffic_of_a_silent_node(user):
    [original] = user.tasks
    await user.deploy(user.app, is_broken=True)
    await user.until_deployed("failed")
    await user.until(lambda: user.tasks == [original])
    for node in user.cluster.nodes:
        request = api.NodeEligibilityRequest(node_id=node.identity.node_id, eligibility="ineligible")
        await user.call(api.NODE_ELIGIBILITY, request)
    await silence(user)
    assert user.reached() == [original]


@story(DATABASE)
async def test_the_only_instance_keeps_its_traffic_while_its_agent_is_away(user):
    tasks, seen = user.tasks, set()
    user.observer.on_sample.append(lambda: seen.add(len(targets(user))))
    node = await silence(user)
    assert not await listed(user)
    assert "job/default/shop" in await user.alert_ids()
    boot(user, node)
    await asyncio.sleep(20)
    assert seen == {1} and user.tasks == tasks and await listed(user)


@thorough
@pytest.mark.parametrize("order", ["stop", "scale", "restore", "purge"])
@story(DATABASE)
async def test_a_silent_instance_that_is_no_longer_wanted_gets_no_traffic(user, order):
    await user.back_up(user.app, 0)
    await asyncio.sleep(20)
    (old,) = user.tasks
    node = await silence(user)
    assert targets(user) == [old]
    if order == "stop":
        await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="shop"))
    elif order == "scale":
        await user.scale(0)
    elif order == "restore":
        await user.restore(user.app, 0, force=True)
    else:
        await user.call(api.NODE_PURGE, api.NODE_PURGE.request(node_id=node.identity.node_id))
    await asyncio.sleep(1)
    assert old.responds and old not in targets(user)


@thorough
@story(SHOP)
async def test_instances_that_time_out_are_a_last_resort_and_those_that_refuse_are_not(user):
    first, second = user.tasks
    await user.hang(first)
    assert targets(user) == [second]
    await user.hang(second)
    assert set(targets(user)) == {first, second}
    user.world.broken_paths.add("/health")
    first.resume()
    await asyncio.sleep(4)
    await user.hang(first)
    assert targets(user) == [second]


# ---- starts ----


async def with_identity(user, **of_group):
    job = service_job(dataclasses.replace(user.app, release=7))
    (group,) = job.task_groups
    task = replace(group.tasks[0], identities=(Identity(name="default", env=True),))
    await user.run_job(replace(job, task_groups=(replace(group, tasks=(task,), **of_group),)))
    await user.until_deployed()


@thorough
@pytest.mark.parametrize("after_boot", [False, True])
@story(dataclasses.replace(DATABASE, has_variable=False))
async def test_a_task_without_attempts_restarts_also_just_after_the_servers_have_gone(user, after_boot):
    job = service_job(dataclasses.replace(user.app, release=7))
    group = replace(job.task_groups[0], restart_policy=RestartPolicy(attempts=0))
    await user.run_job(replace(job, task_groups=(group,)))
    await user.until_deployed()
    node = user.node_of(user.app, 0)
    user.cluster.servers[0].machine.kill(power_cut=True)
    if after_boot:
        node.reboot()
        boot(user, node)
        await user.until(lambda: user.tasks, 5)
    user.tasks[0].end(ExitResult(exit_code=1))
    await user.until(lambda: user.tasks, 30)


@thorough
@story(DATABASE)
async def test_after_a_boot_a_main_task_waits_for_its_prestart_sidecar(user):
    job = service_job(dataclasses.replace(user.app, release=7))
    (group,) = job.task_groups
    (main,) = group.tasks
    sidecar = replace(
        main, name="sidecar", volume_mounts=(), lifecycle=Lifecycle(hook="prestart", sidecar=True)
    )
    await user.run_job(
        replace(job, task_groups=(replace(group, tasks=(replace(main, templates=()), sidecar)),))
    )
    await user.until_deployed()
    node = user.node_of(user.app, 0)
    cut_all_power(user)
    boot(user, node)
    await asyncio.sleep(30)
    assert not user.tasks
    boot(user, *user.cluster.servers)
    await user.until(lambda: user.tasks, 20)


@story(DATABASE, plan="mixed")
async def test_after_a_boot_one_server_is_enough_and_a_leader_is_asked_again(user):
    await with_identity(user)
    node = user.node_of(user.app, 0)
    cut_all_power(user)
    last, *others = user.cluster.servers
    boot(user, node, last)
    await user.until(lambda: user.tasks, 15)
    assert password(*user.tasks) == "first"
    await asyncio.sleep(6)
    (instance,) = await node.agent._lookup.instances("default", "shop")
    assert instance.address == node.machine.address
    boot(user, *others)
    await user.put_variable(user.app, "second")
    await user.until(lambda: user.tasks and password(*user.tasks) == "second", 60)


@thorough
@story(DATABASE, plan="mixed")
async def test_a_server_that_has_missed_a_change_does_not_bring_the_old_value_back(user):
    node = user.node_of(user.app, 0)
    behind, current, *_ = user.cluster.servers
    behind.machine.kill(power_cut=True)
    await user.put_variable(user.app, "second")
    await asyncio.sleep(40)
    cut_all_power(user)
    boot(user, node, behind)
    await asyncio.sleep(60)
    assert not user.tasks
    behind.machine.kill(power_cut=True)
    boot(user, current)
    await user.until(lambda: user.tasks, 60)
    assert password(*user.tasks) == "second"


@thorough
@story(DATABASE, plan="mixed")
async def test_a_server_that_has_only_missed_a_change_of_a_service_is_enough(user):
    node = user.node_of(user.app, 0)
    behind = user.cluster.servers[0]
    behind.machine.kill(power_cut=True)
    await user.restart(user.app, 60)
    cut_all_power(user)
    boot(user, node, behind)
    await user.until(lambda: user.tasks, 25)


@thorough
@pytest.mark.parametrize("lack", ["servers", "variable"])
@story(DATABASE)
async def test_a_crashed_task_restarts_with_what_it_has(user, lack):
    await with_identity(user)
    node = user.node_of(user.app, 0)
    if lack == "servers":
        user.cluster.servers[0].machine.kill()
    else:
        await user.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path=user.app.variable))
    node.machine.kill()
    boot(user, node)
    await asyncio.sleep(5)
    (old,) = user.tasks
    old.end(ExitResult(exit_code=1))
    await user.until(lambda: user.tasks, 12)
    assert password(*user.tasks) == "first" and user.tasks[0].config.env["NOMAD_TOKEN"]


@thorough
@story(DATABASE)
async def test_neither_crashes_nor_waits_end_a_service_that_nothing_could_replace(user):
    await with_identity(user, restart_policy=RestartPolicy(attempts=1))
    alloc_id = user.tasks[0].config.alloc_id
    node = user.node_of(user.app, 0)
    (server,) = user.cluster.servers
    server.machine.kill()
    for _ in range(3):
        user.tasks[0].end(ExitResult(exit_code=1))
        await user.until(lambda: user.tasks, 30)
    node.reboot()
    boot(user, node)
    await asyncio.sleep(200)
    boot(user, server)
    await user.until(lambda: user.tasks, 15)
    assert user.tasks[0].config.alloc_id == alloc_id


@thorough
@story(DATABASE)
async def test_a_time_without_servers_does_not_move_earlier_events(user):
    async def received_s():
        response = await user.call(api.ALLOC_GET, api.IdQuery(id=user.tasks[0].config.alloc_id))
        return response.allocation.task_states["main"].events[0].time_ns / SECOND

    before_s = await received_s()
    (server,) = user.cluster.servers
    server.machine.kill()
    await asyncio.sleep(200)
    boot(user, server)
    user.tasks[0].end(ExitResult(exit_code=1))
    await asyncio.sleep(40)
    assert await received_s() == pytest.approx(before_s, abs=2)


@thorough
@story(SHOP)
async def test_nodes_get_time_to_find_a_single_server_that_has_restarted(user):
    tasks = user.tasks
    (server,) = user.cluster.servers
    server.machine.kill()
    user.cluster.faults.lose_nodes([user.node_of(user.app, 0)], [20])
    boot(user, server)
    await asyncio.sleep(60)
    assert user.tasks == tasks


# ---- shutdowns ----


@thorough
@pytest.mark.parametrize(("attempts", "health"), [(1, "complete"), (0, "failed")])
@story(SHOP)
async def test_batch_work_that_a_shutdown_cuts_off_follows_its_reschedule_block(user, attempts, health):
    policy = ReschedulePolicy(
        attempts=attempts,
        unlimited=False,
        interval_ns=3600 * SECOND,
        delay_ns=5 * SECOND,
        delay_function="constant",
    )
    task = Task(name="main", driver="mock_driver", config={"run_for": "40s"}, env={"MARK": "1"})
    group = TaskGroup(name="group", tasks=(task,), reschedule_policy=policy)
    later = TaskGroup(
        name="later",
        tasks=(replace(task, config={"run_for": "1s"}),),
        depends_on=(Dependency(group="group", condition="complete"),),
    )
    await user.run_job(Job(id="export", type=JobType.BATCH, task_groups=(group, later)))
    await user.until(lambda: user.observer.running("export"))
    (cut_off,) = user.observer.running("export")
    request = api.NodeDrainRequest(
        node_id=user.node_id(cut_off),
        drain_spec=api.DrainSpec(deadline_ns=20 * SECOND),
        meta=drain_meta(took_work=True, machine="stopping"),
    )
    await user.call(api.NODE_DRAIN, request)
    await asyncio.sleep(90)
    jobs = (await user.call(api.JOB_LIST, api.JobListRequest())).jobs
    assert next(job.health for job in jobs if job.id == "export") == health
    assert len(user.observer.instances("export")) == 1 + 2 * attempts
    response = await user.call(api.ALLOC_GET, api.IdQuery(id=cut_off.config.alloc_id))
    assert response.allocation.client_status == "failed"


@thorough
@pytest.mark.parametrize("slow", ["prestart", "main", "poststop"])
@story(SHOP)
async def test_batch_work_that_its_node_cuts_off_in_any_task_has_failed(user, slow):
    tasks = tuple(
        Task(
            name=name,
            driver="mock_driver",
            config={"run_for": "1h" if name == slow else "1s"},
            lifecycle=None if name == "main" else Lifecycle(hook=name),
        )
        for name in ("prestart", "main", "poststop")
    )
    await user.run_job(
        Job(id="export", type=JobType.BATCH, task_groups=(TaskGroup(name="group", tasks=tasks),))
    )
    await asyncio.sleep(10)
    (task,) = user.world.running("export")
    node = next(node for node in user.cluster.nodes if node.machine is task.machine)
    node.is_shutting_down = True
    node.machine.terminate()
    await user.until(lambda: not task.is_running, 110)
    await asyncio.sleep(10)
    node.is_shutting_down = False
    response = await user.call(api.ALLOC_GET, api.IdQuery(id=task.config.alloc_id))
    assert task.signalled_s is not None and response.allocation.client_status == "failed"


@thorough
@story(dataclasses.replace(SHOP, deadline_s=300))
async def test_a_shutdown_of_all_machines_does_not_roll_out_a_broken_version(user):
    await user.deploy(user.app, is_broken=True)
    await asyncio.sleep(20)
    node_ids = [node.identity.node_id for node in user.cluster.nodes]
    with ExitStack() as ordered:
        for node in user.cluster.nodes:
            ordered.enter_context(user.timeline.during("drain-deadline", node.name))
        for node_id in node_ids:
            await user.call(
                api.NODE_DRAIN,
                api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec(deadline_ns=-1)),
            )
        await user.until(lambda: not user.tasks)
    for node_id in node_ids:
        await user.call(
            api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, drain_spec=None, mark_eligible=True)
        )
    await user.until(user.reached, 30)
    await asyncio.sleep(60)
    assert len(user.reached()) == 1


@thorough
@story(DATABASE)
async def test_a_service_follows_its_node_to_another_address(user):
    (old,) = user.tasks
    node = user.node_of(user.app, 0)
    node.reboot()
    node.machine.address = "10.0.0.99"
    await asyncio.sleep(20)
    boot(user, node)
    await asyncio.sleep(25)
    (new,) = targets(user)
    assert new.responds and new.config.alloc_id == old.config.alloc_id
    assert new.config.env["NOMAD_IP_http"] == (await listed(user))[0].address == "10.0.0.99"
    assert not await user.alert_ids()
