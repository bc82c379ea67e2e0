"""Releases with the `update` block of a Compose project, on a whole cluster: their order, failure and rollback."""

import asyncio
import dataclasses
import hashlib

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import TaskGroup
from daemon.model.policies import SECOND
from daemon.model.releases.dependency import Dependency
from daemon.model.releases.pins import ImagePin
from plugins.driver import ExitResult
from tests.sim.mixed.applications import LARGE, Application, service_job
from tests.sim.mixed.on_call import OnCall
from tests.sim.mixed.story import story

ONE = Application("shop", count=1, start_s=2, deadline_s=300)
TWO = dataclasses.replace(ONE, count=2)
WITH_DATA = dataclasses.replace(ONE, volume_names=("media",))
#: time for the probation of a deployment that has just succeeded.
PROBATION_S = 125
thorough = pytest.mark.thorough


def release(app, image, *, run_for="1000h", volumes=(), base=None, with_db=False, update=None, **changes):
    """`image`: the content of its pin. `volumes`: those that the image declares. `base`: that of a build."""
    job = service_job(dataclasses.replace(app, **changes))
    [group] = job.task_groups
    [task] = group.tasks
    task = replace(
        task,
        config=task.config | {"run_for": run_for, "exit_code": 3},
        env=task.env | {"IMAGE": image},
        image_pin=ImagePin(
            contents={"amd64": hashlib.sha256(image.encode()).hexdigest()},
            volumes=volumes,
            is_built=base is not None,
            bases={"amd64": base} if base else {},
        ),
    )
    [service] = group.services
    checks = tuple(
        replace(check, start_period_ns=10 * SECOND, start_interval_ns=SECOND, failures_before_critical=3)
        for check in service.checks
    )
    rules = {
        "prefer_start_first": True,
        "probation_ns": 120 * SECOND,
        "auto_revert": True,
        "protect_data": True,
    }
    group = replace(
        group,
        tasks=(task,),
        services=(replace(service, checks=checks),),
        update=replace(group.update, **rules | (update or {})),
    )
    if not with_db:
        return replace(job, task_groups=(group,))
    [plain] = service_job(ONE).task_groups[0].tasks
    db = TaskGroup(
        name="db",
        tasks=(replace(plain, name="db"),),
        update=group.update,
        restart_policy=group.restart_policy,
    )
    return replace(job, task_groups=(replace(group, depends_on=(Dependency(group="db"),)), db))


async def begin(user, **options):
    """Deploy the image "good", and let its probation pass."""
    await user.run_job(release(user.app, "good", **options))
    await user.until_deployed()
    await asyncio.sleep(PROBATION_S)
    user.fewest = user.app.count


def images(user):
    return [task.config.env["IMAGE"] for task in user.tasks if "IMAGE" in task.config.env]


async def job_of(user):
    return (await user.call(api.JOB_GET, api.IdQuery(id=user.app.name))).job


async def failures(user):
    deployments = (await user.call(api.JOB_DEPLOYMENTS, api.IdQuery(id=user.app.name))).deployments
    return [row.status_description for row in deployments if row.status == "failed"]


async def crash(user, times, task="main"):
    for _ in range(times):
        victim = max(
            (running for running in user.tasks if running.config.task == task),
            key=lambda running: running.started_s,
        )
        victim.end(ExitResult(exit_code=3))
        await asyncio.sleep(6)


# ---- the order ----


@story(ONE)
async def test_a_single_instance_without_data_is_replaced_without_a_gap(user):
    await begin(user)
    await user.run_job(release(ONE, "next"))
    await user.until_deployed()
    assert (user.fewest, images(user)[-1]) == (1, "next")


@thorough
@story(WITH_DATA)
async def test_an_instance_with_data_stops_first(user):
    await begin(user)
    await user.run_job(release(WITH_DATA, "next"))
    await user.until_deployed()
    assert user.fewest == 0


@thorough
@story(ONE)
async def test_a_release_without_room_fails_at_once_and_the_old_instance_keeps_serving(user):
    await begin(user)
    [old] = user.tasks
    await user.run_job(release(ONE, "next", size=100 * LARGE))
    await asyncio.sleep(5)
    [description] = await failures(user)
    assert "no room to start a new instance" in description
    await user.until_deployed()
    assert user.tasks == [old]


# ---- failures ----


@pytest.mark.parametrize("app", [ONE, pytest.param(TWO, marks=thorough)])
@pytest.mark.parametrize(
    ("fault", "cause"),
    [({"run_for": "1s"}, "has crashed 3 times"), ({"is_broken": True}, "connection refused")],
)
def test_a_broken_release_is_rolled_back_promptly_and_costs_no_instance(app, fault, cause):
    @story(app)
    async def tell(user):
        await begin(user)
        on_call = await OnCall.begin(user)
        await user.run_job(release(app, "bad", **fault))
        await asyncio.sleep(25)
        [description] = await failures(user)
        assert cause in description
        await user.until_deployed()
        await on_call.is_told("deployment/default/shop", "was reverted to version 1")
        assert (images(user), user.fewest) == (["good"] * app.count, app.count)

    tell()


@pytest.mark.parametrize("delay_s", [60, pytest.param(PROBATION_S, marks=thorough)])
@story(ONE)
async def test_a_release_may_fail_until_two_minutes_after_its_deployment(user, delay_s):
    await begin(user)
    await user.run_job(release(ONE, "bad"))
    await user.until_deployed()
    await user.call(api.SYSTEM_GC, api.Write())
    await asyncio.sleep(delay_s)
    await crash(user, 2)
    assert not await failures(user)
    await crash(user, 1)
    await asyncio.sleep(30)
    assert images(user) == ["good" if delay_s < PROBATION_S else "bad"]


@thorough
@story(ONE)
async def test_a_failure_after_many_quick_releases_undoes_only_itself(user):
    await begin(user)
    for number in range(8):
        await user.run_job(release(ONE, f"quick {number}"))
        await user.until_deployed()
        await user.call(api.SYSTEM_GC, api.Write())
    await asyncio.sleep(15)
    [serving] = user.tasks
    for image in ("bad", "worse"):
        await user.run_job(release(ONE, image, run_for="1s"))
        await asyncio.sleep(50)
        assert user.tasks == [serving] and images(user) == ["quick 7"]


@thorough
@story(ONE)
async def test_a_scaling_does_not_end_a_probation(user):
    await begin(user)
    await user.run_job(release(ONE, "bad"))
    await user.until_deployed()
    await user.run_job(release(TWO, "bad"))
    await user.until_deployed()
    await crash(user, 3)
    await asyncio.sleep(60)
    assert set(images(user)) == {"good"}


@thorough
@story(ONE)
async def test_a_new_leader_continues_the_probation(user):
    await begin(user)
    await user.run_job(release(ONE, "bad"))
    await user.until_deployed()
    [server] = user.cluster.servers
    user.observer.on_sample.clear()
    server.machine.kill()
    await crash(user, 3)
    server.boot()
    await user.until(lambda: images(user) == ["good"], 90)


@thorough
@story(ONE)
async def test_without_auto_revert_it_only_fails_and_the_same_job_can_be_tried_again(user):
    await begin(user)
    paused = release(ONE, "shaky", update={"auto_revert": False})
    await user.run_job(paused)
    await user.until_deployed()
    await crash(user, 3)
    assert await user.alert_ids() and (await user.latest_deployment(ONE)).status == "failed"
    await user.run_job(paused)
    await user.until_deployed()
    assert (await job_of(user)).stable and images(user) == ["shaky"]


@thorough
@story(ONE)
async def test_a_first_deployment_fails_promptly_and_stays(user):
    await user.run_job(release(ONE, "bad", run_for="1s", name="new"))
    await asyncio.sleep(15)
    deployment = await user.latest_deployment(dataclasses.replace(ONE, name="new"))
    assert "has crashed 3 times" in deployment.status_description
    assert "no earlier version" in deployment.status_description


# ---- faults of others ----


async def restart_thrice(user):
    for _ in range(3):
        await user.restart(user.app, 60)


async def lose_node(user):
    node = next(node for node in user.cluster.nodes if node.machine is user.tasks[0].machine)
    node.reboot()
    await asyncio.sleep(60)
    node.boot()


async def lose_engine(user):
    [task] = [task for task in user.tasks if task.config.task == "main"]
    task.machine.supervisor_is_away = True
    task.end(ExitResult(exit_code=137))
    await asyncio.sleep(60)
    task.machine.supervisor_is_away = False


async def crash_database(user):
    await crash(user, 3, "db")


async def crash_with_database(user):
    await crash(user, 1, "db")
    await crash(user, 3)


@thorough
@pytest.mark.parametrize(
    "fault", [restart_thrice, lose_node, lose_engine, crash_database, crash_with_database]
)
@story(ONE)
async def test_what_is_not_the_fault_of_a_release_rolls_nothing_back(user, fault):
    user.observer.on_sample.clear()
    await begin(user, with_db=True)
    await user.run_job(release(ONE, "next", with_db=True))
    await user.until_deployed()
    await asyncio.sleep(10)
    await fault(user)
    await asyncio.sleep(PROBATION_S)
    assert (await failures(user), images(user)) == ([], ["next"])


@thorough
@story(dataclasses.replace(ONE, deadline_s=30))
async def test_a_release_that_misses_its_deadline_while_its_database_is_down_is_not_reverted(user):
    user.observer.on_sample.clear()
    await begin(user, with_db=True)
    await user.run_job(release(user.app, "next", with_db=True, is_broken=True))
    await user.until(lambda: "next" in images(user))
    for _ in range(90):
        for task in user.tasks:
            if task.config.task == "db":
                task.end(ExitResult(exit_code=3))
        await asyncio.sleep(1)
    [description] = await failures(user)
    assert "not reverted, because this version is not the cause" in description
    assert (await job_of(user)).reverts_to == -1


# ---- data ----


@story(WITH_DATA)
async def test_a_new_image_on_data_is_neither_stopped_nor_reverted(user):
    await begin(user)
    on_call = await OnCall.begin(user)
    await user.run_job(release(WITH_DATA, "converting", start_s=100))
    await user.until_deployed("failed")
    [converting] = user.tasks
    await on_call.is_told(
        "deployment/default/shop", "(?s)Wait.*a fix.*`encamp rollback shop`.*volume restore media"
    )
    assert "encamp rollback shop" in str((await user.why()).notes)
    await user.until(lambda: converting.responds)
    await asyncio.sleep(10)
    await user.run_job(release(WITH_DATA, "converting", start_s=100))
    await user.until_deployed()
    assert user.tasks == [converting]


@thorough
@pytest.mark.parametrize(("image", "update"), [("good", {}), ("bad", {"protect_data": False})])
@story(WITH_DATA)
async def test_data_is_no_obstacle_if_the_image_is_the_same_or_the_job_says_so(user, image, update):
    await begin(user)
    await user.run_job(release(WITH_DATA, image, is_broken=True, update=update))
    await asyncio.sleep(60)
    assert (await job_of(user)).reverts_to == 1
    assert [task.responds for task in user.tasks] == [True]


@thorough
@pytest.mark.parametrize(
    ("before", "after", "update", "running"),
    [
        ("node", "node", {}, "good"),
        ("node", "newer node", {}, "bad"),
        ("", "node", {}, "bad"),
        ("node", None, {}, "bad"),
        ("node", "node", {"auto_revert": False}, "bad"),
    ],
)
@story(WITH_DATA)
async def test_a_built_site_is_reverted_on_its_data_while_its_base_stays(
    user, before, after, update, running
):
    await begin(user, base=before)
    await user.run_job(release(WITH_DATA, "bad", base=after, is_broken=True, update=update))
    await asyncio.sleep(60)
    assert len(await failures(user)) == 1
    assert images(user) == [running]


@thorough
@story(WITH_DATA)
async def test_a_later_failure_does_not_revert_converted_data_either(user):
    await begin(user)
    await user.run_job(release(WITH_DATA, "converting", is_broken=True))
    await user.until_deployed("failed")
    await user.run_job(release(WITH_DATA, "converting", is_broken=True, release=7))
    await asyncio.sleep(3)
    deployment = await user.latest_deployment(WITH_DATA)
    await user.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))
    assert (await job_of(user)).reverts_to == -1


@thorough
@story(ONE)
async def test_the_volume_of_an_image_counts_as_data(user):
    def with_volume(job):
        return replace(job, task_groups=(replace(job.task_groups[0], keep_anonymous_volumes=True),))

    await user.run_job(with_volume(release(ONE, "good", volumes=("/data",))))
    await user.until_deployed()
    await user.run_job(with_volume(release(ONE, "converting", volumes=("/data",), is_broken=True)))
    await user.until_deployed("failed")
    await asyncio.sleep(15)
    [description] = await failures(user)
    assert 'convert the data in the volume "shop.group.anonymous"' in description
    assert images(user) == ["converting"]


# ---- responses ----


def without_http_check(job, **statuses):
    """`statuses`: those of its FRONT_PAGE and its OTHER_PAGES."""
    [group] = job.task_groups
    [task], [service] = group.tasks, group.services
    task = replace(task, env=task.env | {key: str(status) for key, status in statuses.items()})
    checks = tuple(replace(check, type="tcp", path="") for check in service.checks)
    group = replace(group, tasks=(task,), services=(replace(service, checks=checks),))
    return replace(job, task_groups=(group,))


async def release_twice(user, before, after, **options):
    await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=user.app.name, purge=True))
    await asyncio.sleep(30)
    await user.run_job(without_http_check(release(user.app, "old", **options), **before))
    await user.until_deployed()
    await asyncio.sleep(PROBATION_S)
    user.fewest = user.app.count
    await user.run_job(without_http_check(release(user.app, "new", **options), **after))
    await asyncio.sleep(PROBATION_S)


def running_images(user):
    return [task.config.env["IMAGE"] for task in user.tasks if task.responds]


@story(ONE)
async def test_a_release_whose_front_page_fails_never_replaces_the_one_that_works(user):
    await release_twice(user, {}, {"FRONT_PAGE": 500})
    [description] = await failures(user)
    assert "responds with status 500" in description
    assert (running_images(user), user.fewest) == (["old"], 1)


@thorough
@story(ONE)
async def test_the_front_page_of_an_instance_that_has_stopped_first_is_remembered(user):
    visited = set()
    user.observer.on_sample.append(
        lambda: visited.update(task.config.env.get("IMAGE") for task in user.reached())
    )
    await release_twice(user, {}, {"FRONT_PAGE": 500}, update={"prefer_start_first": False})
    assert len(await failures(user)) == 1 and running_images(user) == ["old"]
    assert "old" in visited and "new" not in visited


@thorough
@pytest.mark.parametrize("pages", ["FRONT_PAGE", "OTHER_PAGES"])
@story(WITH_DATA)
async def test_a_built_site_with_data_that_responds_with_errors_is_reverted(user, pages):
    await release_twice(user, {}, {pages: 500}, base="node")
    assert len(await failures(user)) == 1 and running_images(user) == ["old"]


@thorough
@story(ONE)
async def test_a_release_whose_requests_fail_during_its_probation_is_reverted(user):
    await release_twice(user, {}, {"OTHER_PAGES": 500})
    [description] = await failures(user)
    assert "100% of the requests" in description
    assert running_images(user) == ["old"]


@thorough
@pytest.mark.parametrize("pages", ["FRONT_PAGE", "OTHER_PAGES"])
@pytest.mark.parametrize("starts_first", [True, False])
@story(ONE)
async def test_an_error_that_the_previous_version_has_too_fails_no_release(user, pages, starts_first):
    await release_twice(user, {pages: 500}, {pages: 500}, update={"prefer_start_first": starts_first})
    assert (await failures(user), running_images(user)) == ([], ["new"])


@thorough
@story(ONE)
async def test_an_instance_that_says_it_is_unavailable_has_until_its_deadline(user):
    await release_twice(user, {}, {"FRONT_PAGE": 503})
    assert (await failures(user), sorted(running_images(user))) == ([], ["new", "old"])
