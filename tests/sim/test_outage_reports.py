"""Ordinary failures reach a notifier with default settings, and harmless events do not."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.commands.node.leave import drain_meta
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import (
    SECOND,
    Constraint,
    ParameterizedConfig,
    PeriodicConfig,
    ReschedulePolicy,
    RestartPolicy,
)
from plugins.driver import ExitResult
from tests.sim.guarantees import backups
from tests.sim.mixed import operations
from tests.sim.mixed.applications import Application, as_system_job, service_job
from tests.sim.mixed.on_call import OnCall
from tests.sim.mixed.story import story
from tests.sim.tasks import SimDriver
from tests.sim.volume_data import VolumeData

SHOP = Application("shop", count=3, start_s=4, has_variable=True, deadline_s=300)
SINGLE = dataclasses.replace(SHOP, count=1)
HASTY = dataclasses.replace(SHOP, deadline_s=30)
DATABASE = dataclasses.replace(SINGLE, volume_names=("data",))
JOB = "job/default/shop"
NO_RETRY = {
    "restart_policy": RestartPolicy(attempts=0, mode="fail"),
    "reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False),
}
EACH_MINUTE = PeriodicConfig(specs=("* * * * *",))
NIGHTLY = PeriodicConfig(specs=("@yearly",))
thorough = pytest.mark.thorough


def with_group(job, script=None, **changes):
    [group] = job.task_groups
    tasks = tuple(replace(task, config=task.config | (script or {})) for task in group.tasks)
    return replace(job, task_groups=(replace(group, tasks=tasks, **changes),))


def batch_job(script, has_variable=False, policies=NO_RETRY, **fields):
    app = Application("export", count=1, start_s=0, has_variable=has_variable)
    [task] = service_job(app).task_groups[0].tasks
    task = replace(task, templates=tuple(replace(each, rolling=False) for each in task.templates))
    job = Job(
        id="export", type=JobType.BATCH, task_groups=(TaskGroup(name="group", tasks=(task,)),), **fields
    )
    return with_group(job, script, **policies)


async def stop_allocation(user):
    await user.call(api.ALLOC_STOP, api.AllocStopRequest(id=user.tasks[0].config.alloc_id))


async def purge_variable(user):
    await user.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path=user.app.variable))


async def collect_garbage(user):
    operation = api.OPERATIONS["System.GarbageCollect"]
    await user.call(operation, operation.request())


async def crash(user):
    user.tasks[0].end(ExitResult(exit_code=1))


async def drain(user):
    await user.drain(user.tasks[0])


async def back_up(user):
    await user.back_up(user.app, 0)


async def restore(user):
    """It needs a backup."""
    await user.restore(user.app, 0)


async def move(user):
    await user.perform(operations.move)


async def evacuate(user):
    await user.drain(user.tasks[0], move_volumes=True)


async def reschedule(user):
    await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop", reschedule=True))


# ---- services ----


@story(SHOP)
async def test_a_partial_outage_is_a_warning_and_a_complete_one_follows_as_critical(user):
    on_call = await OnCall.begin(user)
    user.tasks[0].hang()
    await on_call.is_told(JOB, "2 of 3(.|\n)*checks of shop are failing", severity="warning")
    await user.hang(*user.tasks)
    await on_call.is_told(JOB, "0 of 3", severity="critical")
    for task in user.tasks:
        task.resume()
    await on_call.hears_of_recovery()


@thorough
@story(SHOP)
async def test_an_oom_kill(user):
    on_call = await OnCall.begin(user)
    await asyncio.sleep(5)
    user.tasks[0].end(ExitResult(exit_code=137, oom_killed=True))
    await on_call.is_told(f"{JOB}/oom", "OOM-killed", within_s=20)


@thorough
@story(SINGLE)
async def test_a_missing_image(user):
    on_call = await OnCall.begin(user)
    await user.run_job(with_group(service_job(user.app), {"start_error": "no such image"}))
    await on_call.is_told(JOB, "no such image")


@thorough
@story(HASTY)
async def test_a_failed_deployment(user):
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, is_broken=True)
    await on_call.is_told("deployment/default/shop", "version 1 of job shop has failed", within_s=200)


@thorough
@story(HASTY)
async def test_a_revert_and_an_outage_after_it(user):
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, is_broken=True, auto_revert=True)
    await on_call.is_told("deployment/default/shop", "reverted to version 0")
    await user.until_deployed()
    await user.hang(*user.tasks[:2])
    await on_call.is_told(JOB, "1 of 3")


@thorough
@story(HASTY)
async def test_a_revert_that_fails_too(user):
    stable = user.tasks
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, is_broken=True, auto_revert=True)
    user.observer.on_sample.append(
        lambda: [task.hang() for task in user.tasks if task not in stable and task.responds]
    )
    await on_call.is_told("deployment/default/shop", "reverted to version 0")
    await on_call.is_told("deployment/default/shop", "has failed.*revert", within_s=200, severity="critical")


@thorough
@story(SHOP)
async def test_a_waiting_canary_hides_neither_an_outage_nor_its_end(user):
    on_call = await OnCall.begin(user)
    stable = user.tasks
    await user.deploy(user.app, canaries=1)
    await on_call.hears_nothing(90)
    await user.hang(*stable)
    await on_call.is_told(JOB, "0 of 3", severity="critical")
    await on_call.is_told("route/shop.example.com/unavailable", "no healthy instance")
    for task in stable:
        task.resume()
    await on_call.hears_of_recovery()


@thorough
@story(dataclasses.replace(SINGLE, has_prestart=True))
async def test_a_replacement_that_hangs_in_its_prestart_task(user):
    on_call = await OnCall.begin(user)
    user.world.hanging_prestarts.append("shop")
    await stop_allocation(user)
    await on_call.is_told(JOB, "prestart task 'prestart' has not ended", severity="critical")


@thorough
@story(dataclasses.replace(SINGLE, has_prestart=True))
async def test_a_start_that_has_hung_does_not_excuse_the_next_one(user):
    on_call = await OnCall.begin(user)
    for _ in range(2):
        user.world.hanging_prestarts.append("shop")
        await stop_allocation(user)
        await user.until(lambda: on_call.firing, 120)
        user.world.hanging_prestarts.clear()
        await on_call.hears_of_recovery()


@thorough
@pytest.mark.parametrize("operation", [back_up, restore, move, evacuate, reschedule, stop_allocation])
@story(DATABASE)
async def test_a_database_that_hangs_when_planned_work_starts_it_again(user, operation):
    await back_up(user)
    await asyncio.sleep(120)
    on_call = await OnCall.begin(user)
    before = user.tasks
    work = asyncio.ensure_future(operation(user))
    await user.until(lambda: user.tasks and user.tasks != before, 60)
    [task] = user.tasks
    assert not task.responds
    task.hang()
    outage_s = user.observer.now_s - before[0].responded_until_s
    await on_call.is_told(JOB, "0 of 1", within_s=120 - outage_s, severity="critical")
    task.resume()
    await on_call.hears_of_recovery()
    await work


async def reboot(user):
    """After a mere crash, the task would restart with the files that it has."""
    node = user.node_of(user.app, 0)
    node.reboot()
    user.cluster.faults.boot(node)


@thorough
@pytest.mark.parametrize("replacement", [reboot, drain, stop_allocation])
@story(SINGLE)
async def test_a_replacement_that_lacks_its_variable(user, replacement):
    on_call = await OnCall.begin(user)
    await purge_variable(user)
    await replacement(user)
    await on_call.is_told(JOB, "Missing: variable", severity="critical")
    await user.put_variable(user.app)
    await on_call.hears_of_recovery()


@thorough
@story(DATABASE)
async def test_a_database_that_lacks_its_variable_when_it_is_replaced(user):
    on_call = await OnCall.begin(user)
    await purge_variable(user)
    # the paused task keeps its rendered template, so a backup is harmless
    await back_up(user)
    await asyncio.sleep(180)
    assert not on_call.alerts
    await stop_allocation(user)
    await on_call.is_told(JOB, "Missing: variable", severity="critical")


@thorough
@pytest.mark.parametrize(
    ("job", "cause", "within_s"),
    [
        (service_job(dataclasses.replace(SINGLE, name="export")), "Missing: variable", 380),
        (batch_job({}, has_variable=True), "Missing: variable", 680),
        (service_job(Application("export", 1, 0, depends_on="absent")), "absent", 140),
        (
            replace(as_system_job(service_job(Application("export", 1, 0))), datacenters=("typo",)),
            "node",
            120,
        ),
    ],
    ids=["first deployment", "batch job", "dependency", "system job"],
)
@story(SINGLE)
async def test_a_job_that_never_starts(user, job, cause, within_s):
    on_call = await OnCall.begin(user)
    await user.run_job(job)
    await on_call.is_told("job/default/export", cause, within_s)


@thorough
@pytest.mark.parametrize(("run_for", "attempts"), [("85s", 100), ("100s", 2)])
@story(SINGLE)
async def test_a_slow_crash_loop_is_reported_and_not_resolved(user, run_for, attempts):
    on_call = await OnCall.begin(user)
    policies = {"restart_policy": RestartPolicy(attempts=attempts), "reschedule_policy": ReschedulePolicy()}
    await user.run_job(with_group(service_job(user.app), {"run_for": run_for, "exit_code": 3}, **policies))
    await on_call.is_told(JOB, "exited with code 3", within_s=450)
    await asyncio.sleep(900)
    assert (JOB, "resolved") not in [(each["id"], each["status"]) for each in on_call.alerts]


@thorough
@story(SINGLE)
async def test_a_check_that_keeps_failing_briefly_is_reported_and_leaves_a_bounded_trace(user):
    on_call = await OnCall.begin(user)
    for _ in range(7):
        await user.hang(*user.tasks)
        user.tasks[0].resume()
        await asyncio.sleep(40)
    await on_call.is_told(JOB, 'check "alive" of service "shop" fails', within_s=1)
    response = await user.call(api.ALLOC_GET, api.IdQuery(id=user.tasks[0].config.alloc_id))
    events = [event.type for event in response.allocation.task_states["main"].events]
    assert events[events.index("Started") + 1 :] == ["Check Failing", "Check Passing"] * 5
    await on_call.hears_of_recovery()


@thorough
@story(SINGLE)
async def test_the_tasks_of_an_unhealthy_driver_are_not_healthy(user):
    on_call = await OnCall.begin(user)
    machine = user.tasks[0].machine
    machine.supervisor_is_away = True
    await on_call.is_told(JOB, "driver mock_driver is unhealthy.*supervisor is away")
    await on_call.is_told(f"node/{machine.name}/driver", "supervisor is away")
    machine.supervisor_is_away = False
    await on_call.hears_of_recovery()


@thorough
@story(SINGLE)
async def test_a_system_job_that_fails_on_one_node(user):
    on_call = await OnCall.begin(user)
    job = as_system_job(service_job(Application("agent", 1, 0)))
    await user.run_job(with_group(job, restart_policy=NO_RETRY["restart_policy"]))
    await on_call.hears_nothing(30)

    def end_on_first_node():
        for task in user.observer.running("agent"):
            if task.machine.name == "node1":
                task.end(ExitResult(exit_code=7))

    user.observer.on_sample.append(end_on_first_node)
    await on_call.is_told("job/default/agent", "code 7", severity="warning")


@thorough
@story(SINGLE)
async def test_a_failed_service_stays_failed_after_garbage_collection(user):
    on_call = await OnCall.begin(user)
    await user.run_job(with_group(service_job(user.app), **NO_RETRY))
    await user.until_deployed()
    await crash(user)
    await asyncio.sleep(10)
    await collect_garbage(user)
    await on_call.is_told(JOB, "has failed(.|\n)*exited with code 1")


@thorough
@story(SINGLE)
async def test_a_deployment_that_waits_for_a_dependency_beside_serving_instances(user):
    on_call = await OnCall.begin(user)
    await user.deploy(user.app, depends_on="absent")
    await on_call.hears_nothing(590)
    await user.until(lambda: on_call.firing, 100)
    assert "absent" in str(on_call.firing[f"{JOB}/waiting"]["details"])


async def restart_allocation(user):
    operation = api.OPERATIONS["Allocations.Restart"]
    await user.call(operation, operation.request(id=user.tasks[0].config.alloc_id))


async def restart_job(user):
    await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop"))


async def rolling_update(user):
    await user.deploy(user.app)


@thorough
@pytest.mark.parametrize("remedy", [restart_allocation, restart_job, stop_allocation, drain, rolling_update])
@story(SINGLE)
async def test_planned_work_does_not_excuse_an_outage_that_began_before_it(user, remedy):
    on_call = await OnCall.begin(user)
    user.observer.on_sample.clear()
    user.world.on_stop_signal.clear()
    user.world.broken_paths.add("/health")
    for _ in range(2):
        await asyncio.sleep(25)
        await remedy(user)
    await on_call.is_told(JOB, "0 of 1", within_s=30, severity="critical")
    await collect_garbage(user)
    assert JOB in await user.alert_ids()


@thorough
@pytest.mark.parametrize("order", [restart_allocation, stop_allocation])
@story(SINGLE)
async def test_the_only_instance_does_not_come_up_as_it_did_before(user, order):
    on_call = await OnCall.begin(user)
    before = user.tasks
    await order(user)
    await user.until(lambda: user.tasks and user.tasks != before)
    user.tasks[0].hang()
    await on_call.is_told(JOB, "0 of 1", within_s=110, severity="critical")


@thorough
@pytest.mark.parametrize("order", [restart_allocation, stop_allocation])
@story(SINGLE)
async def test_an_instance_that_is_restarted_faster_than_it_starts(user, order):
    on_call = await OnCall.begin(user)
    for _ in range(7):
        before = user.tasks
        await order(user)
        await user.until(lambda before=before: user.tasks and user.tasks != before)
        user.tasks[0].hang()
        await asyncio.sleep(14)
    await on_call.is_told(JOB, "0 of 1", within_s=1, severity="critical")


@thorough
@story(SINGLE)
async def test_an_instance_whose_ordered_stop_has_to_wait_still_counts(user):
    await user.run_job(service_job(Application("front", 1, start_s=0, depends_on="shop")))
    await asyncio.sleep(20)
    await user.hang(*user.tasks)
    [front] = user.observer.running("front")
    await user.call(api.ALLOC_STOP, api.AllocStopRequest(id=front.config.alloc_id))
    await asyncio.sleep(150)
    assert front.responds
    assert "job/default/front" not in await user.alert_ids()


@thorough
@story(SINGLE)
async def test_a_system_job_that_loses_its_last_node(user):
    on_call = await OnCall.begin(user)
    job = with_group(as_system_job(service_job(Application("agent", 1, 0, deadline_s=300))), services=())
    await user.run_job(job)
    await asyncio.sleep(20)
    await user.run_job(replace(job, datacenters=("typo",)))
    await on_call.is_told("job/default/agent", "node", severity="critical")


@thorough
@story(SINGLE)
async def test_one_broken_version_after_another_does_not_prolong_the_deadline(user):
    on_call = await OnCall.begin(user)
    for _ in range(4):
        await user.deploy(user.app, is_broken=True)
        await asyncio.sleep(95)
    await on_call.is_told(JOB, "0 of 1", within_s=1, severity="critical")


@thorough
@story(DATABASE)
async def test_the_disk_of_a_volume_is_full(user):
    on_call = await OnCall.begin(user, events=("job", "volume"))
    user.tasks[0].machine.volumes_are_full = True
    await on_call.is_told(JOB, "its volume data.*its disk is full")
    await on_call.is_told("cluster/volume/default/data", "its disk is full")
    user.tasks[0].machine.volumes_are_full = False
    await on_call.hears_of_recovery()


@thorough
@story(SHOP)
async def test_a_drained_instance_whose_replacement_waits_for_a_dependency(user):
    on_call = await OnCall.begin(user)
    await user.run_job(service_job(Application("front", 1, start_s=0, depends_on="shop", deadline_s=300)))
    await asyncio.sleep(20)
    user.observer.on_sample.clear()
    await user.purge_job("shop")
    await user.drain_now(*user.observer.running("front"))
    await on_call.is_told("job/default/front", "waiting(.|\n)*shop", severity="critical")


@thorough
@pytest.mark.parametrize("restart", [crash, restart_allocation])
@story(SINGLE)
async def test_a_new_version_does_not_excuse_a_restart_that_has_never_come_up(user, restart):
    on_call = await OnCall.begin(user)
    before = user.tasks
    await restart(user)
    await user.until(lambda: user.tasks and user.tasks != before)
    user.tasks[0].hang()
    await asyncio.sleep(40)
    await user.deploy(user.app, is_broken=True)
    await on_call.is_told(JOB, "0 of 1", within_s=70, severity="critical")


@thorough
@story(SINGLE)
async def test_each_further_group_that_goes_down_is_news(user):
    on_call = await OnCall.begin(user)
    groups = (service_job(Application(name, 1, 0, group=name)).task_groups[0] for name in ("a", "b"))
    await user.run_job(Job(id="two", task_groups=tuple(groups)))
    await asyncio.sleep(20)
    first, second = sorted(user.observer.running("two"), key=str)
    first.hang()
    await on_call.is_told("job/default/two", 'group "a"')
    on_call.alerts.clear()
    second.hang()
    await on_call.is_told("job/default/two", 'groups "a", "b"')


@thorough
@pytest.mark.parametrize("restart", [crash, stop_allocation])
@story(DATABASE)
async def test_no_task_starts_on_a_bare_mount_point(user, restart):
    on_call = await OnCall.begin(user)
    machine = user.tasks[0].machine
    machine.volumes_are_mounted = False
    await restart(user)
    await on_call.is_told(JOB, "not mounted")
    assert not user.tasks
    machine.volumes_are_mounted = True
    await on_call.hears_of_recovery(within_s=200)


# ---- batch work ----


@thorough
@story(SINGLE)
async def test_a_failed_nightly_launch(user):
    on_call = await OnCall.begin(user)
    await user.run_job(batch_job({"run_for": "3s", "exit_code": 4}, periodic=NIGHTLY))
    await user.call(api.PERIODIC_FORCE, api.PERIODIC_FORCE.request(job_id="export"))
    await on_call.is_told("launch/default/export/failed", "Exit Code: 4", within_s=30)


@thorough
@story(SINGLE)
async def test_a_failed_dispatch(user):
    on_call = await OnCall.begin(user)
    await user.run_job(batch_job({"run_for": "3s", "exit_code": 4}, parameterized_job=ParameterizedConfig()))
    await user.call(api.JOB_DISPATCH, api.JOB_DISPATCH.request(job_id="export"))
    await on_call.is_told("launch/default/export/failed", "Exit Code: 4", within_s=30)


@thorough
@pytest.mark.parametrize("prohibit_overlap", [False, True])
@story(SINGLE)
async def test_a_hanging_launch(user, prohibit_overlap):
    on_call = await OnCall.begin(user)
    await user.run_job(batch_job({}, periodic=replace(EACH_MINUTE, prohibit_overlap=prohibit_overlap)))
    await on_call.is_told("launch/default/export/overdue", "longer than its period", within_s=440)


@thorough
@story(SINGLE)
async def test_batch_work_that_a_shutdown_cuts_off_has_failed(user):
    on_call = await OnCall.begin(user)
    await user.run_job(batch_job({}))
    await user.until(lambda: user.observer.running("export"))
    await user.drain_now(*user.observer.running("export"))
    await on_call.is_told("job/default/export", "has failed(.|\n)*drain or shutdown of node")


@thorough
@story(SINGLE)
async def test_a_sysbatch_launch_that_matches_no_node(user):
    on_call = await OnCall.begin(user)
    job = replace(batch_job({}, policies={}, periodic=EACH_MINUTE), type=JobType.SYSBATCH)
    await user.run_job(replace(job, constraints=(Constraint(l_target="${node.class}", r_target="none"),)))
    await on_call.is_told("launch/default/export/", "cannot be placed(.|\n)*node", within_s=140)


@thorough
@story(SINGLE)
async def test_a_sysbatch_job_that_is_cut_off_on_one_node_has_failed(user):
    on_call = await OnCall.begin(user)
    await user.run_job(replace(batch_job({"run_for": "20s"}, policies={}), type=JobType.SYSBATCH))
    await asyncio.sleep(5)
    await user.drain_now(user.observer.running("export")[0])
    await on_call.is_told("job/default/export", "the job has failed.*drain or shutdown of node")


# ---- machines ----


def spare_node(user):
    return next(node for node in reversed(user.cluster.nodes) if node.machine is not user.tasks[0].machine)


@thorough
@pytest.mark.parametrize("is_collected", [False, True])
@story(SINGLE)
async def test_a_lost_node_is_listed_until_it_returns_or_is_dismissed(user, is_collected):
    on_call = await OnCall.begin(user)
    node = spare_node(user)
    for is_dismissed in (True, False):
        on_call.alerts.clear()
        node.reboot()
        alert = await on_call.is_told(f"node/{node.name}/down", "is down")
        if is_collected:
            await collect_garbage(user)
            assert len((await user.call(api.NODE_LIST, api.NodeListRequest())).nodes) == 2
        await asyncio.sleep(100)
        assert list(on_call.firing) == await user.alert_ids() == [alert["id"]]
        if is_dismissed:
            await user.call(api.ALERT_DISMISS, api.DismissRequest(node=node.name))
            await on_call.hears_of_recovery()
            assert on_call.alerts[-1]["details"], "it is closed without a recovery"
        user.cluster.faults.boot(node)
        await asyncio.sleep(30)
        await on_call.hears_of_recovery()


@thorough
@pytest.mark.parametrize("is_shutdown", [True, False])
@story(DATABASE)
async def test_only_a_shutdown_does_not_wait_for_a_database_that_cannot_move(user, is_shutdown):
    node = next(node for node in user.cluster.nodes if node.machine is user.tasks[0].machine)
    request = api.NodeDrainRequest(
        node_id=node.identity.node_id,
        drain_spec=api.DrainSpec(deadline_ns=120 * SECOND),
        meta=drain_meta(took_work=True, machine="stopping") if is_shutdown else {},
    )
    await user.call(api.NODE_DRAIN, request)
    await asyncio.sleep(40)
    assert len(user.tasks) == (0 if is_shutdown else 1)


@thorough
@story(DATABASE)
async def test_a_shutdown_does_not_wait_for_what_is_colocated_with_such_a_database(user):
    job = service_job(DATABASE)
    [database] = job.task_groups
    tasks = tuple(replace(task, volume_mounts=()) for task in database.tasks)
    web = replace(database, name="web", count=2, volumes={}, tasks=tasks, services=())
    await user.run_job(replace(job, colocate=True, task_groups=(database, web)))
    await user.until(lambda: len(user.tasks) == 3)
    await asyncio.sleep(60)
    node = next(node for node in user.cluster.nodes if node.machine is user.tasks[0].machine)
    request = api.NodeDrainRequest(
        node_id=node.identity.node_id,
        drain_spec=api.DrainSpec(deadline_ns=120 * SECOND),
        meta=drain_meta(took_work=True, machine="stopping"),
    )
    await user.call(api.NODE_DRAIN, request)
    await asyncio.sleep(40)
    assert not user.tasks


@thorough
@pytest.mark.parametrize("machine", ["stopping", "", "running"])
@story(SINGLE)
async def test_a_node_that_has_left_is_missed_unless_an_operator_has_stopped_its_unit(user, machine):
    on_call = await OnCall.begin(user)
    node = spare_node(user)
    leave = api.NodeDrainRequest(
        node_id=node.identity.node_id,
        drain_spec=api.DrainSpec(),
        meta=drain_meta(took_work=True, machine=machine),
    )
    await user.call(api.NODE_DRAIN, leave)
    await asyncio.sleep(5)
    node.reboot()
    await on_call.hears_nothing(280)
    if machine == "running":
        await on_call.hears_nothing()
    else:
        await on_call.is_told(f"node/{node.name}/down", "is down")


@thorough
@pytest.mark.parametrize("servers", [2, 3])
@story(SINGLE, plan="mixed")
async def test_a_lost_quorum_is_reported_when_it_returns(user, servers):
    on_call = await OnCall.begin(user)
    await asyncio.sleep(5)
    for server in user.cluster.servers[:servers]:
        server.machine.kill()
    await asyncio.sleep(130)
    for server in user.cluster.servers[:servers]:
        user.cluster.faults.boot(server)
    await on_call.is_told("cluster/quorum", "no quorum.* for up to 2m", within_s=60)


@thorough
@story(SINGLE)
async def test_the_only_server_reports_its_full_disk_although_it_can_queue_no_message(user):
    on_call = await OnCall.begin(user)
    await asyncio.sleep(5)
    user.cluster.servers[0].machine.disk_is_full = True
    await on_call.is_told("cluster/alerts", "cannot write to its log")


@thorough
@story(SINGLE)
async def test_a_node_that_keeps_going_down_briefly(user):
    on_call = await OnCall.begin(user)
    node = spare_node(user)
    for _ in range(3):
        node.machine.kill()
        await asyncio.sleep(40)
        user.cluster.faults.boot(node)
        await asyncio.sleep(20)
    await on_call.is_told(f"node/{node.name}/flapping", "lost 3 times", within_s=30)


# ---- harmless events ----


async def slow_start(user):
    await user.deploy(user.app, start_s=100)


async def template_restart(user):
    await user.perform(operations.change_variable)


async def wait_for_dependency(user):
    await user.run_job(service_job(Application("base", 1, start_s=100, deadline_s=300)))
    await user.run_job(service_job(Application("front", 1, start_s=4, deadline_s=300, depends_on="base")))


async def rescheduled_launch(user):
    retry = ReschedulePolicy(
        attempts=1, interval_ns=3600 * SECOND, delay_ns=5 * SECOND, delay_function="constant", unlimited=False
    )
    await user.run_job(
        batch_job({"run_for": "10s"}, policies=NO_RETRY | {"reschedule_policy": retry}, periodic=NIGHTLY)
    )
    await user.call(api.PERIODIC_FORCE, api.PERIODIC_FORCE.request(job_id="export"))
    await asyncio.sleep(5)
    [[task]] = (tasks for job_id, tasks in user.world.started.items() if job_id.startswith("export/"))
    task.end(ExitResult(exit_code=1))


async def skipped_launch(user):
    await user.run_job(batch_job({"run_for": "70s"}, periodic=replace(EACH_MINUTE, prohibit_overlap=True)))
    await asyncio.sleep(250)
    await user.purge_job("export")


async def stop(user):
    user.observer.on_sample.clear()
    user.world.on_stop_signal.clear()
    await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="shop"))


async def scaling(user):
    await user.scale(5)
    await asyncio.sleep(30)
    await user.scale(2)


async def retirement(user):
    task = user.tasks[-1]
    await user.drain(task)
    await asyncio.sleep(60)
    next(node for node in user.cluster.nodes if node.machine is task.machine).reboot()
    await asyncio.sleep(400)
    await collect_garbage(user)


HARMLESS = (
    rolling_update,
    slow_start,
    template_restart,
    wait_for_dependency,
    rescheduled_launch,
    skipped_launch,
    stop,
    scaling,
    drain,
    retirement,
)


@thorough
@pytest.mark.parametrize("event", HARMLESS)
@story(SHOP)
async def test_a_harmless_event_sends_nothing(user, event):
    on_call = await OnCall.begin(user)
    await event(user)
    await on_call.hears_nothing(200)


@thorough
@pytest.mark.parametrize(
    "event", [rolling_update, template_restart, stop_allocation, reschedule, back_up, move, drain, evacuate]
)
@story(dataclasses.replace(DATABASE, start_s=100))
async def test_planned_work_on_a_slow_database_is_never_even_listed(user, event):
    work = asyncio.ensure_future(event(user))
    for _ in range(500):
        assert await user.alert_ids() == []
        await asyncio.sleep(0.25)
    await work


@thorough
@pytest.mark.parametrize("event", [back_up, move])
@pytest.mark.parametrize(("owner", "step"), [(VolumeData, "take_time"), (SimDriver, "start")])
@story(DATABASE)
async def test_a_long_copy_or_image_pull_is_no_slow_start(user, monkeypatch, event, owner, step):
    original = getattr(owner, step)

    async def delayed(*arguments):
        await asyncio.sleep(50)
        return await original(*arguments)

    monkeypatch.setattr(owner, step, delayed)
    # the checker's limit assumes quick steps, so it grows by the same delay
    monkeypatch.setattr(backups, "_RESUME_S", backups._RESUME_S + 50)
    [before] = user.tasks
    work = asyncio.ensure_future(event(user))
    for _ in range(400):
        assert await user.alert_ids() == []
        await asyncio.sleep(1)
    await work
    [after] = user.tasks
    assert after.started_s - before.ended_s >= 50


@thorough
@story(DATABASE)
async def test_a_new_version_of_a_database_may_start_more_slowly(user):
    on_call = await OnCall.begin(user)
    await slow_start(user)
    await on_call.hears_nothing(200)
