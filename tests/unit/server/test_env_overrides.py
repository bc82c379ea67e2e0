"""`env set`: which tasks get a value, what it overrides, and what it outlasts."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.base import encode
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import EnvOverride, VolumeRequest
from daemon.model.releases.dependency import Dependency
from daemon.model.scopes import Namespace
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.write import to_nomad
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.serverkit import Kit, make_job
from tests.unit.server.admission.test_env_steps import cluster, project

__all__ = ["cluster"]


async def change(kit, group="", unset=(), job_id="web", namespace="", **values):
    request = api.EnvChangeRequest(
        job_id=job_id, group=group, values=values, unset=unset, namespace=namespace, is_new_job=True
    )
    return await kit.call(api.ENV_CHANGE, request)


async def roll_out(cluster, **values):
    await change(cluster.kit, **values)
    alloc = await cluster.newest()
    await cluster.kit.report(cluster.node, alloc, ClientStatus.RUNNING, healthy=True)
    await cluster.kit.until(
        "the deployment's end",
        lambda: not cluster.state.deployment(alloc.deployment_id).active,
    )


async def revealed(kit, job_id="web"):
    entries = (await kit.call(api.ENV_REVEAL, api.EnvRevealRequest(job_id=job_id))).entries
    return {(entry.group, entry.name): entry.value for entry in entries}


def services(*names, env_file_tasks):
    job = project({})
    [group] = job.task_groups
    groups = (replace(group, name=name, tasks=(replace(group.tasks[0], name=name),)) for name in names)
    enclosure = replace(job.enclosure, env_file_tasks=env_file_tasks)
    return replace(job, task_groups=tuple(groups), enclosure=enclosure)


async def test_a_value_overrides_the_file_until_it_is_unset(cluster, kit):
    await cluster.release(project({"A": "old", "B": "file"}))
    await roll_out(cluster, A="set", C="only set")
    alloc = await cluster.newest()
    assert await cluster.values() == {"A": "set", "B": "file", "C": "only set"}
    assert b"only set" not in encode(await kit.call(api.JOB_VERSIONS, api.IdQuery(id="web")))

    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=project({"A": "old", "B": "file"})))
    assert plan.diff.type == "None" and not plan.warnings
    assert "new value of A has no effect" in (await kit.run(project({"A": "new", "B": "file"}))).warnings[0]
    assert (await cluster.newest()).id == alloc.id
    await change(kit, unset=("A", "C"))
    assert await cluster.values() == {"A": "new", "B": "file"}


async def test_an_override_of_a_plain_value_stands_in_the_way_of_no_later_change(cluster, kit):
    job = project({"A": "file"}).with_tasks(lambda group, task: replace(task, env={"DB_HOST": "file"}))
    await cluster.release(job)
    await roll_out(cluster, DB_HOST="set")
    assert (await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job))).diff.type == "None"
    await cluster.release(replace(job, meta=job.meta | {"release": "2"}))
    await change(kit, OTHER="1")
    assert await revealed(kit) == {("g", "A"): "file", ("g", "DB_HOST"): "set", ("g", "OTHER"): "1"}
    await change(kit, unset=("DB_HOST",))
    assert ("g", "DB_HOST") not in await revealed(kit)


async def test_a_revert_says_whether_it_restores_values(cluster, kit):
    def request(kind, version):
        return kind(job_id="web", job_version=version)

    job = project({"A": "file"})
    await cluster.release(job)
    await cluster.release(replace(job, priority=60))
    await roll_out(cluster, A="wrong")
    plan = await kit.call(api.JOB_REVERT_PLAN, request(api.RevertPlanRequest, 1))
    assert (plan.kept_values, plan.restored_values) == ((), ("A",))
    plan = await kit.call(api.JOB_REVERT_PLAN, request(api.RevertPlanRequest, 0))
    assert b"Priority" in encode(plan.diff) and b"EncryptedEnv" not in encode(plan.diff)
    assert plan.kept_values == ("A",)
    answer = await kit.call(api.JOB_REVERT, request(api.JobRevertRequest, 0))
    assert any("stay as they are now: A" in warning for warning in answer.warnings)


async def test_an_equal_value_or_a_resubmitted_job_makes_no_version(cluster, kit):
    await cluster.release(project({"A": "file"}))
    await roll_out(cluster, A="1", B="2")
    assert not (await change(kit, A="1")).is_changed
    stored = await cluster.job()
    forged = replace(stored, env_overrides=(EnvOverride(name="X", value_id="0"),))
    for job in (stored, forged, read_job(to_nomad(stored), [])):
        assert (await kit.run(job)).version == stored.version


@pytest.mark.parametrize(
    ("env_file_tasks", "group", "expected"),
    [(("app",), "", {"app"}), (("app",), "db", {"db"})],
)
async def test_who_gets_a_value(cluster, kit, env_file_tasks, group, expected):
    await kit.run(services("app", "db", env_file_tasks=env_file_tasks))
    assert set((await change(kit, group, A="1")).groups) == expected
    assert await revealed(kit) == {(name, "A"): "1" for name in expected}


async def test_a_value_for_no_particular_service_reaches_no_database(cluster, kit):
    await change(kit, A="1")
    with pytest.raises(InvalidInput, match="no service refers to A"):
        await kit.run(services("app", "db", env_file_tasks=()))
    await change(kit, unset=("A",))
    await kit.run(services("app", "db", env_file_tasks=()))
    with pytest.raises(InvalidInput, match="web/SERVICE"):
        await change(kit, A="1")


async def test_a_group_keeps_its_own_value_and_new_services_get_that_of_the_job(cluster, kit):
    await kit.run(services("app", env_file_tasks=("app",)))
    await change(kit, "app", A="own")
    assert "app keeps its own value of A" in (await change(kit, A="common")).warnings[0]
    await kit.run(services("app", "worker", "db", env_file_tasks=("app", "worker")))
    assert await revealed(kit) == {("app", "A"): "own", ("worker", "A"): "common"}
    with pytest.raises(NotFound, match="set for the whole job"):
        await change(kit, "worker", unset=("A",))
    await change(kit, unset=("A",))
    assert await revealed(kit) == {}


async def test_an_older_project_must_first_say_which_services_have_an_env_file(cluster, kit):
    await kit.run(services("app", "db", env_file_tasks=None))
    with pytest.raises(Conflict, match="run its Compose file once more"):
        await change(kit, A="1")
    assert (await kit.run(services("app", "db", env_file_tasks=("app",)))).version == 0
    await kit.run(services("app", "db", env_file_tasks=None))
    assert (await change(kit, A="1")).groups == ("app",)


async def test_a_failed_change_is_undone_without_auto_revert(cluster, kit):
    await cluster.release(project({}, is_plain=True))
    await roll_out(cluster, A="good")
    await change(kit, A="bad")
    alloc = await cluster.newest()
    await kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id))
    assert await cluster.values() == {"A": "good"}

    await cluster.release(project({}, is_plain=True, env={"CODE": "broken"}), healthy=False)
    await change(kit, A="bad")
    alloc = await cluster.newest()
    await kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id))
    assert (await cluster.job()).tasks[0].env == {"CODE": "broken"}


async def test_a_revert_brings_back_no_old_value(cluster, kit):
    await cluster.release(project({"A": "file"}, env={"CODE": "1"}))
    await roll_out(cluster, A="leaked", B="leaked")
    await cluster.release(project({"A": "file"}, env={"CODE": "2"}))
    await roll_out(cluster, A="new", unset=("B",))
    await cluster.revert(1)
    assert await cluster.values() == {"A": "new"}
    await change(kit, unset=("A",))
    assert await cluster.values() == {"A": "file"}


async def test_values_precede_the_job_and_outlast_its_purge(cluster, kit):
    await change(kit, A="first")
    assert not (await change(kit, A="second")).job_exists
    assert cluster.stored_count() == 1
    assert not (await kit.run(make_job("web"))).warnings
    await cluster.newest()

    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    assert not (await change(kit, B="stopped")).eval_id
    await asyncio.sleep(1)
    await kit.end_stopped()
    await kit.call(api.SYSTEM_GC, api.SYSTEM_GC.request())
    await cluster.revert((await cluster.job()).version)
    assert await cluster.values() == {"A": "second", "B": "stopped"}

    await kit.purge("web")
    await kit.run(make_job("web"))
    assert await cluster.values() == {"A": "second", "B": "stopped"}


async def test_a_change_during_a_deployment_says_that_it_takes_its_place(cluster, kit):
    await cluster.release(project({}))
    assert not (await change(kit, A="1")).warnings
    await cluster.newest()
    assert "version 1 was still being deployed" in (await change(kit, A="2")).warnings[0]


async def test_a_mistyped_job_gets_no_value(cluster, kit):
    with pytest.raises(NotFound, match="no job"):
        await kit.call(api.ENV_CHANGE, api.EnvChangeRequest(job_id="wbe", values={"A": "1"}))
    assert cluster.stored_count() == 0


async def test_waiting_values_go_with_a_purge_or_their_namespace(cluster, kit):
    await kit.call(api.NAMESPACE_PUT, api.NAMESPACE_PUT.request(spec=Namespace(name="preview")))
    await change(kit, A="1", namespace="preview")
    await change(kit, A="1")
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True))
    await kit.call(api.NAMESPACE_DELETE, api.NAMESPACE_DELETE.request(name="preview"))
    assert cluster.stored_count() == 0
    with pytest.raises(NotFound, match="no namespace"):
        await change(kit, A="1", namespace="preview")


@pytest.mark.parametrize(
    "wrong",
    [{"1A": "x"}, {"A B": "x"}, {"B": "nul\0"}, {"B": "x" * 70_000}, {f"N{n}": "" for n in range(1001)}],
)
async def test_one_wrong_value_sets_none(cluster, kit, wrong):
    await kit.run(project({}))
    with pytest.raises(InvalidInput):
        await change(kit, A="1", **wrong)
    assert await revealed(kit) == {}


async def test_a_change_takes_the_rights_to_submit_that_job(guarded):
    volumes = {"data": VolumeRequest(name="data", source="data")}
    await guarded.run(make_job("web", group={"volumes": volumes}))
    rules = 'namespace "default" { capabilities = ["submit-job", "read-job"] }'
    without_mount = await token_for(guarded, "a", rules)
    with pytest.raises(PermissionDenied, match="mount"):
        await ask(guarded, api.ENV_CHANGE, without_mount, job_id="web", values={"LD_PRELOAD": "x"})
    deployer = await token_for(guarded, "b", rules + 'host_volume "data" { policy = "write" }')
    await ask(guarded, api.ENV_CHANGE, deployer, job_id="web", values={"A": "1"})
    [entry] = (await ask(guarded, api.ENV_LIST, deployer, job_id="web")).entries
    assert (entry.name, entry.value) == ("A", None)
    with pytest.raises(PermissionDenied):
        await ask(guarded, api.ENV_REVEAL, deployer, job_id="web")


async def test_a_key_that_may_only_read_sees_no_value(cluster, kit):
    await change(kit, A="1")
    with pytest.raises(PermissionDenied):
        await kit.dispatcher.call(
            api.ENV_REVEAL.name, encode(api.EnvRevealRequest(job_id="web")), Caller(Role.READER)
        )


async def run_services(cluster, **dependencies):
    """The services app and worker, and their allocations by name."""
    kit = cluster.kit
    job = services("worker", "app", env_file_tasks=("app",))
    groups = (
        replace(group, depends_on=tuple(Dependency(group=name) for name in dependencies.get(group.name, ())))
        for group in job.task_groups
    )
    await kit.run(replace(job, task_groups=tuple(groups)))
    await report_health(cluster, 20, worker=True, app=True)
    assert (await cluster.job()).stable
    return {alloc.task_group: alloc for alloc in kit.live("web")}


async def report_health(cluster, seconds, **healthy):
    kit = cluster.kit
    for _ in range(seconds // 5):
        await kit.beat(cluster.node)
        await kit.end_stopped()
        for alloc in kit.live("web"):
            if alloc.task_group in healthy and not (alloc.is_healthy or alloc.is_unhealthy):
                await kit.report(cluster.node, alloc, ClientStatus.RUNNING, healthy=healthy[alloc.task_group])
        await asyncio.sleep(5)


async def break_worker(cluster, alloc, how):
    if how == "failed":
        await cluster.kit.report(cluster.node, alloc, ClientStatus.FAILED, exit_code=1)
    else:
        await cluster.kit.report(cluster.node, alloc, ClientStatus.PENDING, healthy=False)


@pytest.mark.parametrize("how", ["failed", "unhealthy"])
@pytest.mark.parametrize("group", ["", "app"])
async def test_a_service_that_was_failing_does_not_decide_about_a_change(cluster, kit, group, how):
    await break_worker(cluster, (await run_services(cluster))["worker"], how)
    version = (await change(kit, group, A="1")).version
    await report_health(cluster, 60, app=True, worker=False)
    job = await cluster.job()
    assert (job.version, job.stable) == (version, True)


async def test_a_failing_service_does_not_hold_up_the_revert_of_a_bad_change(cluster, kit):
    await break_worker(cluster, (await run_services(cluster))["worker"], "unhealthy")
    await change(kit, A="bad")
    await report_health(cluster, 10, app=False)
    deployment = cluster.state.latest_deployment("default", "web")
    await kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))
    await report_health(cluster, 60, app=True, worker=False)
    assert (await cluster.job()).stable and await revealed(kit) == {}


@pytest.mark.parametrize("case", ["breaks later", "is changed", "is needed", "is deployed", "is scaled"])
async def test_any_other_failing_service_keeps_a_version_from_succeeding(cluster, kit, case):
    allocs = await run_services(cluster, app=("worker",) if case == "is needed" else ())
    if case != "breaks later":
        await break_worker(cluster, allocs["worker"], "unhealthy")
    answer = await change(kit, "worker" if case == "is changed" else "app", A="1")
    assert any("depends on worker" in text for text in answer.warnings) == (case == "is needed")
    if case == "is deployed":
        job = await cluster.job()
        await kit.run(replace(job, priority=60))
    elif case == "is scaled":
        await report_health(cluster, 30, app=True)
        await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", group="worker", count=2))
        assert not (await cluster.job()).excused_groups
        return
    await report_health(cluster, 60, app=True, worker=False)
    versions = cluster.state.job_versions("default", "web")
    assert not any(version.stable and version.env_overrides for version in versions)


@pytest.mark.parametrize("may_mount", [True, False])
async def test_values_that_wait_for_a_job_need_the_rights_that_the_job_takes(may_mount):
    kit = await Kit(WITH_ACLS).start()
    try:
        mounts = 'host_volume "data" { policy = "write" }' if may_mount else ""
        author = await token_for(kit, "author", f'namespace "default" {{ policy = "write" }}\n{mounts}')
        await ask(kit, api.ENV_CHANGE, author, job_id="web", values={"LD_PRELOAD": "/x"}, is_new_job=True)
        job = make_job("web", group={"volumes": {"v": VolumeRequest(name="v", source="data")}})
        if may_mount:
            assert "with another token" in (await kit.run(job)).warnings[0]
        else:
            with pytest.raises(InvalidInput, match="has set values for this job in advance"):
                await kit.run(job)
    finally:
        await kit.close()
