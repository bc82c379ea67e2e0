"""Runs on a whole server: what they get of their group, who may start them, and how they end."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.enums import ClientStatus, JobStatus, JobType, TaskStateName
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import VolumeMount, VolumeRequest
from daemon.model.networking.service import Service
from daemon.model.node import HostVolume
from daemon.model.policies import HOUR, Constraint, Lifecycle
from daemon.model.releases.dependency import Dependency
from daemon.model.resources import Network, Port
from daemon.model.runs.one_off import Schedule
from daemon.model.tasks import TaskState
from daemon.model.template import Template
from daemon.server.controllers.alerts.conditions import of_jobs
from daemon.state.job_versions import VERSIONS_KEPT
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.serverkit import Kit, make_job
from tests.unit.server.admission.test_env_steps import CURRENT, cluster, project

__all__ = ["cluster"]


async def once(kit, **fields):
    request = api.RunOnceRequest(**{"job_id": "web", "group": "g", "command": ("true",)} | fields)
    answer = await kit.call(api.RUN_ONCE, request)
    await kit.settled(answer.eval_id)
    return answer


async def wait_with_heartbeats(cluster, seconds):
    for _ in range(seconds // 5):
        await cluster.kit.beat(cluster.node)
        await asyncio.sleep(5)


def alert_ids(cluster):
    return [alert.id for alert in of_jobs(cluster.state, {}, cluster.kit.server.context.clock.now_ns())]


def scheduled(word="one", cron="* * * * *", **changes):
    job = project({"A": word}, **changes)
    [group] = job.task_groups
    task = replace(group.tasks[0], encrypted_env=(), env={"RELEASE": word})
    nightly = replace(group, name="nightly", count=0, tasks=(task,), schedule=Schedule(cron=cron))
    return replace(job, task_groups=(group, nightly))


async def force(kit):
    answer = await kit.call(api.PERIODIC_FORCE, api.PeriodicForceRequest(job_id="web", group="nightly"))
    await kit.settled(answer.eval_id)
    return kit.server.context.state.job("default", answer.job_id)


async def test_a_scheduled_run_waits_for_its_dependency(cluster, kit):
    job = scheduled(cron="@yearly")
    service, nightly = job.task_groups
    nightly = replace(nightly, depends_on=(Dependency(group="g", condition="healthy"),))
    await kit.run_and_settle(replace(job, task_groups=(service, nightly)))
    run = await force(kit)
    assert not kit.allocs(run.id)
    await kit.report(cluster.node, kit.live("web")[0], ClientStatus.RUNNING, healthy=True)
    await wait_with_heartbeats(cluster, 30)
    assert kit.allocs(run.id)


@pytest.mark.parametrize("count", [0, 1])
async def test_a_schedule_cannot_be_scaled(cluster, kit, count):
    await kit.run(scheduled())
    with pytest.raises(InvalidInput, match="by its schedule"):
        await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", group="nightly", count=count))


async def test_a_run_shares_a_node_with_a_static_port_and_is_no_instance(cluster, kit):
    network = Network(reserved_ports=(Port(label="http", value=8080),))
    await cluster.release(make_job(group={"networks": (network,), "services": (Service(name="web"),)}))
    run_id = (await once(kit, detach=True)).job_id
    [alloc] = kit.allocs(run_id)
    [port] = alloc.allocated_resources.shared.ports
    assert port.label == "http" and port.value != 8080
    assert not (await cluster.job(run_id)).task_groups[0].all_services

    await kit.report(cluster.node, alloc, ClientStatus.FAILED, exit_code=1)
    await wait_with_heartbeats(cluster, 120)
    parent = await kit.call(api.JOB_GET, api.IdQuery(id="web"))
    assert len(kit.allocs(run_id)) == 1 and (parent.health, parent.failures) == ("healthy", ())
    assert [(run.job_id, run.outcome) for run in parent.runs] == [(run_id, "failed")]


@pytest.mark.parametrize("end", ["stop", "drain", "loss"])
async def test_nothing_repeats_a_run(cluster, kit, end):
    await kit.run(make_job(count=0))
    run_id = (await once(kit, detach=True)).job_id
    [alloc] = kit.allocs(run_id)
    await kit.report(cluster.node, alloc, ClientStatus.RUNNING)
    other = await kit.node("n2", attributes=CURRENT)
    if end == "stop":
        await kit.call(api.ALLOC_STOP, api.AllocStopRequest(id=alloc.id))
    elif end == "drain":
        spec = api.DrainSpec(deadline_ns=-1)
        await kit.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=cluster.node.id, drain_spec=spec))
    else:
        cluster.node = other
        await wait_with_heartbeats(cluster, 120)
    await kit.until("its end", lambda: not kit.live(run_id))
    await kit.end_stopped()
    await kit.beat(other)
    await kit.settled((await kit.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id=run_id))).eval_id)
    answer = await kit.call(api.JOB_GET, api.IdQuery(id=run_id))
    assert len(kit.allocs(run_id)) == 1 and answer.job.status is JobStatus.DEAD
    with pytest.raises(InvalidInput, match="cannot be changed"):
        await kit.run(replace(answer.job, meta={"again": "yes"}))


async def test_a_run_keeps_its_values_until_it_has_ended(cluster, kit):
    await cluster.release(project({"A": "first", "B": "file"}))
    run_id = (await once(kit, detach=True, env={"B": "hunter2"})).job_id
    assert b"hunter2" not in encode(await cluster.job(run_id))
    for number in range(VERSIONS_KEPT + 1):
        await cluster.release(project({"A": str(number), "B": "file"}))
        await kit.call(api.SYSTEM_GC, api.Write())
    [alloc] = kit.allocs(run_id)
    assert await cluster.values(alloc) == {"A": "first", "B": "hunter2"}
    before = cluster.stored_count()
    await kit.report(cluster.node, alloc, ClientStatus.COMPLETE)
    assert cluster.stored_count() == before - 2
    assert (await cluster.values())["B"] == "file"


@pytest.mark.parametrize(
    ("count", "read_only", "all_volumes", "withheld"),
    [
        (1, False, False, ("data",)),
        (1, False, True, ()),
        (1, True, False, ()),
        (2, False, False, ()),
        (0, False, False, ()),
    ],
)
async def test_a_volume_with_one_writer_is_read_only(cluster, kit, count, read_only, all_volumes, withheld):
    await kit.node("n2", attributes=CURRENT, host_volumes={"data": HostVolume(name="data", path="/data")})
    mount = VolumeMount(volume="v", destination="/data", read_only=read_only)
    group = {"volumes": {"v": VolumeRequest(name="v", source="data")}}
    await kit.run_and_settle(make_job(count=count, group=group, task={"volume_mounts": (mount,)}))
    answer = await once(kit, all_volumes=all_volumes)
    [task] = (await cluster.job(answer.job_id)).tasks
    assert [mount.read_only for mount in task.volume_mounts] == [read_only or bool(withheld)]
    assert answer.exclusive_data == (("data",) if all_volumes else withheld)
    if all_volumes:
        with pytest.raises(InvalidInput, match="name a command"):
            await kit.call(api.RUN_ONCE, api.RunOnceRequest(job_id="web", group="g", all_volumes=True))


async def test_the_volume_of_a_crashed_writer_is_read_only(cluster, kit):
    node = await kit.node(
        "n2", attributes=CURRENT, host_volumes={"data": HostVolume(name="data", path="/data")}
    )
    group = {"volumes": {"v": VolumeRequest(name="v", source="data")}}
    mount = VolumeMount(volume="v", destination="/data")
    await kit.run_and_settle(make_job(group=group, task={"volume_mounts": (mount,)}))
    await kit.report(node, kit.live("web")[0], ClientStatus.FAILED, exit_code=1)
    assert not kit.live("web")
    assert (await once(kit)).exclusive_data == ("data",)


async def test_each_folder_of_a_shared_volume_has_its_own_writers(cluster, kit):
    await kit.node("n2", attributes=CURRENT, host_volumes={"data": HostVolume(name="data", path="/data")})
    database, uploads = (
        VolumeMount(volume="v", destination=f"/{name}", subpath=name) for name in ("pg", "up")
    )
    group = {"volumes": {"v": VolumeRequest(name="v", source="data")}}
    task = {"driver": "docker", "config": {"image": "app"}, "volume_mounts": (database, uploads)}
    job = make_job(group=group, task=task)
    [group] = job.task_groups
    other = replace(group, name="other", tasks=(replace(group.tasks[0], volume_mounts=(uploads,)),))
    await kit.run(replace(job, task_groups=(group, other)))
    answer = await once(kit)
    [task] = (await cluster.job(answer.job_id)).tasks
    assert answer.exclusive_data == ("data/pg",)
    assert {mount.destination: mount.read_only for mount in task.volume_mounts} == {"/pg": True, "/up": False}


@pytest.mark.parametrize(
    ("key", "written", "read", "kept"),
    [
        (
            "volumes",
            "/srv/pg:/data",
            "/srv/pg:/data:ro",
            ["/srv/pg:/copy:ro", "/run/app.sock:/app.sock", "local/x:/x"],
        ),
        ("volumes", "/srv/pg:/data:rw,z", "/srv/pg:/data:ro,z", []),
        (
            "mount",
            {"type": "bind", "source": "/srv/pg", "target": "/data"},
            {"type": "bind", "source": "/srv/pg", "target": "/data", "readonly": True},
            [{"type": "tmpfs", "target": "/t"}],
        ),
    ],
)
async def test_a_host_path_with_one_writer_is_read_only(cluster, kit, key, written, read, kept):
    await kit.run(make_job(task={"driver": "docker", "config": {"image": "postgres", key: [written, *kept]}}))
    plain, with_volumes = await once(kit), await once(kit, all_volumes=True)
    assert plain.exclusive_data == ("/srv/pg",)
    assert list((await cluster.job(plain.job_id)).tasks[0].config[key]) == [read, *kept]
    assert list((await cluster.job(with_volumes.job_id)).tasks[0].config[key]) == [written, *kept]


async def test_a_run_names_the_node_that_is_down(cluster, kit):
    await kit.node("n2", attributes=CURRENT, host_volumes={"data": HostVolume(name="data", path="/data")})
    group = {"volumes": {"v": VolumeRequest(name="v", source="data")}, "sticky_node": True}
    await kit.run_and_settle(make_job(group=group, colocate=True))
    await wait_with_heartbeats(cluster, 120)
    with pytest.raises(Conflict, match=r"n2, .* is down"):
        await once(kit)


async def test_a_run_of_a_colocated_job_is_on_its_node(cluster, kit):
    await kit.node("n2", attributes=CURRENT)
    await kit.run_and_settle(make_job(colocate=True))
    [instance] = kit.live("web")
    fitting, too_large = [await once(kit, memory_mb=3000) for _ in range(2)]
    assert [alloc.node_id for alloc in kit.allocs(fitting.job_id)] == [instance.node_id]
    assert not kit.allocs(too_large.job_id)

    await wait_with_heartbeats(cluster, 65)
    assert cluster.state.job("default", too_large.job_id) is None
    assert not list(cluster.state.evals_by_job("default", too_large.job_id))


async def test_a_purge_stops_the_runs_and_waits_for_them(cluster, kit):
    await kit.run(make_job(count=0))
    run_id = (await once(kit, detach=True, env={"A": "b"})).job_id
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True))
    assert not kit.live(run_id) and len(list(cluster.state.jobs())) == 2
    with pytest.raises(InvalidInput, match="stopped"):
        await once(kit)
    await kit.end_stopped()
    await kit.until("the purge", lambda: not list(cluster.state.jobs()))
    assert not cluster.stored_count()


@pytest.mark.parametrize(
    "fields",
    [
        {"env": {"A=": "b"}},
        {"env": {"A": "\0"}},
        {"timeout_ns": -1},
        {"memory_mb": 1},
        {"tty": True, "detach": True},
        {"command": ("",)},
        {"command": ("echo", "x" * 200_000)},
    ],
)
async def test_bad_requests_leave_nothing(cluster, kit, fields):
    await kit.run(make_job(count=0))
    with pytest.raises(InvalidInput):
        await once(kit, **fields)
    assert len(list(cluster.state.jobs())) == 1


@pytest.mark.parametrize(
    ("driver", "capabilities", "memory_mb", "lacking"),
    [
        ("exec", "alloc-exec", 0, "dispatch-job"),
        ("exec", "dispatch-job submit-job", 0, "alloc-exec"),
        ("raw_exec", "dispatch-job alloc-exec", 0, "alloc-node-exec"),
        ("exec", "dispatch-job alloc-exec", 65, "register-job"),
    ],
)
async def test_a_run_needs_the_rights_of_exec_and_dispatch(driver, capabilities, memory_mb, lacking):
    kit = await Kit(WITH_ACLS).start()
    try:
        await kit.run(make_job(count=0, task={"driver": driver, "config": {"command": "/bin/true"}}))

        async def attempt(name, words):
            listed = ", ".join(f'"{word}"' for word in words.split())
            token = await token_for(kit, name, f'namespace "default" {{ capabilities = [{listed}] }}')
            return await ask(kit, api.RUN_ONCE, token, job_id="web", group="g", memory_mb=memory_mb)

        with pytest.raises(PermissionDenied, match=lacking):
            await attempt("less", capabilities)
        assert (await attempt("enough", f"{capabilities} {lacking}")).job_id.startswith("web/once-")
    finally:
        await kit.close()


async def test_a_schedule_neither_overlaps_nor_repeats_and_raises_alerts(cluster, kit):
    await cluster.release(scheduled())
    assert [alloc.task_group for alloc in kit.allocs("web")] == ["g"]
    await wait_with_heartbeats(cluster, 125)
    [row] = (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).schedules
    *skipped, first = row.runs
    assert {run.outcome for run in skipped} == {"skipped"}
    assert alert_ids(cluster) == ["launch/default/web/nightly/not-started"]
    with pytest.raises(Conflict, match="still running"):
        await force(kit)

    [alloc] = kit.allocs(first.job_id)
    await kit.report(cluster.node, alloc, ClientStatus.FAILED, exit_code=3)
    await kit.until("its end", lambda: cluster.state.job("default", first.job_id).status is JobStatus.DEAD)
    parent = await kit.call(api.JOB_GET, api.IdQuery(id="web"))
    assert parent.health == "healthy" and [failure.group for failure in parent.failures] == ["nightly"]
    assert "launch/default/web/nightly/failed" in alert_ids(cluster) and len(kit.allocs(first.job_id)) == 1

    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await wait_with_heartbeats(cluster, 125)
    assert len(cluster.state.runs_of("default", "web")) == 1 and not alert_ids(cluster)
    await kit.purge("web")
    assert not len(cluster.state.table("schedules"))


async def test_a_schedule_runs_the_last_release_that_has_succeeded(cluster, kit):
    async def release_of_run():
        await asyncio.sleep(1)
        run = await force(kit)
        await kit.report(cluster.node, kit.allocs(run.id)[0], ClientStatus.COMPLETE)
        return run.tasks[0].env["RELEASE"]

    await cluster.release(scheduled("one", "@yearly"))
    await cluster.release(scheduled("two", "@yearly"))
    assert await release_of_run() == "two"
    await cluster.release(scheduled("broken", "@yearly"), healthy=False)
    assert await release_of_run() == "two"


async def test_a_scheduled_run_without_a_node_gives_way_to_the_next(cluster, kit):
    job = scheduled()
    group, nightly = job.task_groups
    nowhere = replace(nightly, constraints=(Constraint(l_target="${node.class}", r_target="none"),))
    await kit.run(replace(job, task_groups=(replace(group, count=0), nowhere)))
    await wait_with_heartbeats(cluster, 65)
    assert alert_ids(cluster) == ["launch/default/web/nightly/not-started"]
    await kit.run(replace(job, task_groups=(replace(group, count=0), nightly)))
    await wait_with_heartbeats(cluster, 60)
    *earlier, newest = cluster.state.runs_of("default", "web")
    assert all(run.status is JobStatus.DEAD for run in earlier) and kit.live(newest.id)


async def test_a_scheduled_group_has_no_instances(cluster, kit):
    await kit.run(scheduled())
    with pytest.raises(InvalidInput, match="by its schedule"):
        await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", group="nightly", count=1))
    with pytest.raises(InvalidInput, match="web/nightly"):
        await kit.call(api.PERIODIC_FORCE, api.PeriodicForceRequest(job_id="web"))
    with pytest.raises(InvalidInput, match="service job"):
        await kit.run(scheduled(job_id="other", type=JobType.BATCH))


async def colocated_with_a_spare_node(cluster):
    await cluster.release(scheduled(cron="@yearly", colocate=True))
    return await cluster.kit.node("n2", attributes=CURRENT)


async def drain(cluster, deadline_s=3600):
    spec = api.DrainSpec(deadline_ns=deadline_s * 10**9)
    await cluster.kit.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=cluster.node.id, drain_spec=spec))


async def let_nodes_work(cluster, seconds, nodes):
    """They start and stop what the servers ask for."""
    kit = cluster.kit
    for _ in range(seconds // 5):
        for node in nodes:
            await kit.beat(node)
            for alloc in kit.live("web"):
                if alloc.node_id == node.id and alloc.client_status is ClientStatus.PENDING:
                    await kit.report(node, alloc, ClientStatus.RUNNING, healthy=True)
        await kit.end_stopped()
        await asyncio.sleep(5)


def node_names(kit, job_id):
    return [alloc.node_name for alloc in kit.live(job_id)]


async def test_a_one_off_run_ends_when_a_drain_moves_its_job(cluster, kit):
    spare = await colocated_with_a_spare_node(cluster)
    run_id = (await once(kit, detach=True)).job_id
    await kit.report(cluster.node, kit.live(run_id)[0], ClientStatus.RUNNING)
    await drain(cluster)
    await let_nodes_work(cluster, 30, [cluster.node, spare])
    [alloc] = kit.allocs(run_id)
    assert node_names(kit, "web") == ["n2"] and alloc.desired_description == "its job has left the node"
    assert cluster.state.node(cluster.node.id).drain_strategy is None


async def test_a_one_off_run_outlasts_a_deployment_of_its_colocated_job(cluster, kit):
    await colocated_with_a_spare_node(cluster)
    run_id = (await once(kit, detach=True)).job_id
    await cluster.release(scheduled("two", "@yearly", colocate=True))
    assert node_names(kit, run_id) == ["n1"]


@pytest.mark.parametrize("finishes", [True, False])
async def test_a_drain_lets_a_scheduled_run_finish_until_its_deadline(cluster, kit, finishes):
    nodes = [cluster.node, await colocated_with_a_spare_node(cluster)]
    run = await force(kit)
    [alloc] = kit.live(run.id)
    await kit.report(cluster.node, alloc, ClientStatus.RUNNING)
    await drain(cluster, 100)
    await let_nodes_work(cluster, 60, nodes)
    assert node_names(kit, "web") == node_names(kit, run.id) == ["n1"]
    if finishes:
        await kit.report(cluster.node, alloc, ClientStatus.COMPLETE)
    await let_nodes_work(cluster, 15 if finishes else 60, nodes)
    assert node_names(kit, "web") == ["n2"] and not kit.live(run.id)


@pytest.mark.parametrize("departure", ["drain", "loss"])
async def test_a_scheduled_run_that_has_not_started_follows_its_job(cluster, kit, departure):
    spare = await colocated_with_a_spare_node(cluster)
    request = api.NodeEligibilityRequest(node_id=cluster.node.id, eligibility="ineligible")
    await kit.call(api.NODE_ELIGIBILITY, request)
    run = await force(kit)
    assert not kit.allocs(run.id)
    if departure == "drain":
        await drain(cluster)
        await wait_with_heartbeats(cluster, 5)
        assert "n2" in node_names(kit, "web") and not kit.allocs(run.id), "the service has not started yet"
    await let_nodes_work(cluster, 120, [cluster.node, spare] if departure == "drain" else [spare])
    assert node_names(kit, "web") == node_names(kit, run.id) == ["n2"]


async def test_a_run_of_a_group_with_several_tasks_needs_the_name_of_one(cluster, kit):
    job = make_job(count=0)
    [group] = job.task_groups
    setup = replace(group.tasks[0], name="setup", lifecycle=Lifecycle(hook="prestart"))
    tasks = (*group.tasks, replace(group.tasks[0], name="second"), setup)
    await kit.run(replace(job, task_groups=(replace(group, tasks=tasks),)))
    with pytest.raises(InvalidInput, match="select one with -task: t, second, setup"):
        await once(kit)
    with pytest.raises(NotFound, match='no task "typo"; it has: t, second, setup'):
        await once(kit, task="typo")
    run_id = (await once(kit, task="setup")).job_id
    assert [(task.name, task.lifecycle) for task in (await cluster.job(run_id)).tasks] == [("setup", None)]
    assert kit.live(run_id)


async def test_a_run_is_not_started_from_another_run(cluster, kit):
    await kit.run(make_job(count=0))
    run_id = (await once(kit, detach=True)).job_id
    with pytest.raises(InvalidInput, match='name its job "web"'):
        await once(kit, job_id=run_id)


async def test_a_changed_template_does_not_disturb_a_run(cluster, kit):
    template = Template(data="x", destination="local/x", change_mode="signal", change_signal="SIGHUP")
    await kit.run(make_job(count=0, task={"templates": (template,)}))
    [task] = (await cluster.job((await once(kit)).job_id)).tasks
    assert [(each.data, each.change_mode, each.change_signal) for each in task.templates] == [
        ("x", "noop", "")
    ]


@pytest.mark.parametrize(("has_started", "is_readable"), [(True, False), (False, True)])
async def test_an_attached_run_is_removed_once_its_client_can_know_its_end(
    cluster, kit, has_started, is_readable
):
    await kit.run(make_job(count=0))
    run_id = (await once(kit)).job_id
    [alloc] = kit.allocs(run_id)
    state = None if has_started else TaskState(state=TaskStateName.DEAD, failed=True)
    await kit.report(cluster.node, alloc, ClientStatus.FAILED, state=state)
    await wait_with_heartbeats(cluster, 5)
    assert bool(kit.allocs(run_id)) is is_readable
    await wait_with_heartbeats(cluster, 10)
    with pytest.raises(NotFound):
        await cluster.job(run_id)


async def test_a_new_leader_continues_a_schedule(cluster, kit):
    await cluster.release(scheduled())
    await kit.server.without_services(lambda: asyncio.sleep(0))
    await wait_with_heartbeats(cluster, 65)
    [row] = (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).schedules
    assert kit.live(row.runs[-1].job_id)


async def test_a_schedule_follows_a_clock_that_is_set_back(cluster, kit, monkeypatch):
    clock = kit.server.context.clock
    right_ns = clock.wall_ns

    async def complete_runs():
        await wait_with_heartbeats(cluster, 65)
        runs = [run for run in cluster.state.runs_of("default", "web") if kit.live(run.id)]
        for run in runs:
            await kit.report(cluster.node, kit.live(run.id)[0], ClientStatus.COMPLETE)
        return len(runs)

    await cluster.release(scheduled())
    with monkeypatch.context() as wrong:
        wrong.setattr(clock, "wall_ns", lambda: right_ns() + 10 * 24 * HOUR)
        assert await complete_runs() == 1
    assert await complete_runs() == 1
