"""`depends_on` on a server, in virtual time, with nodes that the tests play."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.jobspec.parse import parse_job
from daemon.model.enums import ClientStatus, DeploymentStatus, JobStatus, JobType
from daemon.model.errors import InvalidInput
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.service import Check, Health, Service
from daemon.model.policies import SECOND, ReschedulePolicy, UpdateStrategy
from daemon.model.releases.dependency import Dependency
from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit, make_job
from tests.support.servicekit import instance, offer

#: virtual seconds in which the leader does all that follows from one change.
REST_S = 5
NEVER = ReschedulePolicy(attempts=0, unlimited=False)


class Site(Kit):
    @property
    def state(self):
        return self.server.context.state

    def of(self, job, group):
        return [each for each in self.live(job) if each.task_group == group]

    async def submit(self, job):
        await self.run(job)
        await self.rest()

    async def rest(self):
        await asyncio.sleep(REST_S)

    async def say(self, job, group, status=ClientStatus.RUNNING, most=None, **more):
        """The allocations of the job's newest version report this."""
        version = self.state.job("default", job).version
        for alloc in [each for each in self.of(job, group) if each.job_version == version][:most]:
            await self.report(self.machine, alloc, status, **more)
        await self.rest()

    async def lines(self, job):
        return "\n".join(line for each in (await self.why(job)).groups for line in each.lines)


@pytest.fixture
async def site():
    site = await Site(ServerConfig(data_dir=None, server=ServerSettings(heartbeat_grace_s=1e7))).start()
    site.machine = await site.node(attributes={ATTRIBUTE: str(LEVEL)})
    yield site
    await site.close()


def group(name, *depends_on, mark="", count=1, **more):
    wanted = tuple(Dependency(group=each) if isinstance(each, str) else each for each in depends_on)
    fields = {"name": name, "depends_on": wanted, **more}
    return make_job(count=count, group=fields, task={"env": {"MARK": mark}}).task_groups[0]


def job(id_, *groups, **more):
    return replace(make_job(id_, **more), task_groups=groups)


def stack(mark, **more):
    return job(
        "s",
        group("db", count=2),
        group("migrate", "db", once=True, mark=mark),
        group("web", "migrate", mark=mark, **more),
    )


async def deployed(site):
    await site.submit(stack("1"))
    await site.say("s", "db", healthy=True)
    await site.say("s", "migrate", ClientStatus.COMPLETE, healthy=True)
    await site.say("s", "web", healthy=True)
    assert site.state.latest_deployment("default", "s").status == DeploymentStatus.SUCCESSFUL


async def test_groups_start_in_order_and_no_deadline_runs_meanwhile(site):
    await site.submit(
        stack("1", update=UpdateStrategy(healthy_deadline_ns=20 * SECOND, progress_deadline_ns=30 * SECOND))
    )
    assert await site.lines("s") and (await site.why("s")).groups[2].waits_for == (
        'group "migrate" is not complete: 0 of 1 complete',
        'group "db" is not healthy: 0 of 2 healthy',
    )
    await site.say("s", "db")
    await site.say("s", "db", healthy=True, most=1)
    await asyncio.sleep(120)
    assert not site.of("s", "migrate")
    await site.say("s", "db", healthy=True)
    await site.say("s", "migrate")
    assert not site.of("s", "web")
    await site.say("s", "migrate", ClientStatus.COMPLETE, healthy=True)
    assert site.of("s", "web") and not site.of("s", "migrate")
    assert site.state.latest_deployment("default", "s").active
    await asyncio.sleep(40)
    assert "no progress" in site.state.latest_deployment("default", "s").status_description


async def test_an_update_keeps_the_old_allocations_until_its_migration_has_completed(site):
    await deployed(site)
    assert (await site.why("s")).health == "healthy"
    [old] = site.of("s", "web")
    await site.submit(stack("2"))
    await site.say("s", "db", healthy=True)
    assert site.of("s", "migrate") and site.of("s", "web") == [old]
    await site.say("s", "migrate", ClientStatus.COMPLETE, healthy=True)
    assert [each.job_version for each in site.of("s", "web")] == [1]


async def test_a_group_that_runs_once_is_not_run_again_for_other_changes_or_after_a_collection(site):
    await deployed(site)
    await site.call(api.SYSTEM_GC, api.Write())
    await site.call(api.JOB_SCALE, api.JobScaleRequest(job_id="s", group="web", count=2))
    await site.rest()
    assert len(site.of("s", "web")) == 2 and not site.of("s", "migrate")


@pytest.mark.parametrize("type_", [JobType.SERVICE, JobType.SYSTEM, JobType.BATCH])
async def test_a_job_waits_for_one_that_comes_later_and_never_stops_for_it(site, type_):
    await site.submit(job("client", group("g"), type=type_, depends_on=(Dependency(job="db"),)))
    assert not site.live("client") and 'job "db" does not exist' in await site.lines("client")
    assert site.state.job("default", "client").status != JobStatus.DEAD
    await site.submit(job("db", group("g", constraints=())))
    await site.say("db", "g", ClientStatus.PENDING)
    assert "is placed but has not started yet" in await site.lines("client"), (
        "the chain ends with the other job's trouble"
    )
    await site.say("db", "g", healthy=True)
    assert site.live("client")
    await site.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="db"))
    await site.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id="client"))
    await site.rest()
    assert site.live("client")


async def test_the_steps_after_a_failed_one_end_with_its_reason(site):
    steps = group("a"), group("b", "a", reschedule_policy=NEVER), group("c", "b"), group("d", "c")
    await site.submit(job("p", *steps, type=JobType.BATCH))
    await site.say("p", "a", ClientStatus.COMPLETE)
    assert [each.task_group for each in site.live("p")] == ["b"]
    await site.say("p", "b", ClientStatus.FAILED, exit_code=1)
    answer = await site.why("p")
    assert (answer.status, answer.health, len(site.allocs("p"))) == ("dead", "failed", 2)
    assert all('group "b" is not complete: its allocation' in each.abandoned for each in answer.groups[2:])


@pytest.mark.parametrize("type_", [JobType.SERVICE, JobType.BATCH])
async def test_a_timeout_fails_the_deployment_or_the_batch_job(site, type_):
    await site.submit(job("j", group("g", Dependency(job="none", timeout_ns=63 * SECOND)), type=type_))
    await asyncio.sleep(55)
    assert (await site.why("j")).health == "pending"
    await site.rest()
    answer = await site.why("j")
    assert (
        answer.health == "failed"
        and "after the timeout of 1m3s" in answer.headline + answer.groups[0].abandoned
    )


async def test_a_completed_job_is_kept_for_those_that_depend_on_it(site):
    for name in ("setup", "other"):
        await site.submit(job(name, group("g"), type=JobType.BATCH))
        await site.say(name, "g", ClientStatus.COMPLETE)
    await site.submit(job("web", group("g", Dependency(job="setup"))))
    await site.call(api.SYSTEM_GC, api.Write())
    assert {each.id for each in site.state.jobs()} == {"setup", "web"} and site.live("web")
    assert site.allocs("setup")


async def test_a_cycle_through_other_jobs_is_refused(site):
    await site.submit(job("a", group("g", Dependency(job="b"))))
    await site.submit(job("b", group("g", Dependency(job="c", group="x"))))
    with pytest.raises(InvalidInput, match=r"x -> a\.g -> b\.g -> x"):
        await site.run(job("c", group("x", Dependency(job="a"))))
    await site.run(job("c", group("x"), group("y", Dependency(job="a"))))


async def test_a_long_pipeline_has_a_short_explanation(site):
    steps = [group("s0"), *(group(f"s{at}", f"s{at - 1}") for at in range(1, 1200))]
    await site.submit(job("p", *reversed(steps), type=JobType.BATCH))
    chain = (await site.why("p")).groups[0].waits_for
    assert len(chain) <= 5 and '"s0"' in chain[-1] and len(site.live("p")) == 1


@pytest.mark.parametrize(
    ("block", "words"),
    [
        ('depends_on { group = "dv" }', 'no group "dv"'),
        ('depends_on { group = "web" }', "wait for each other: web -> web"),
        ("depends_on {}", "needs a group or a job"),
        ('depends_on {\ngroup = "db"\ncondition = "complete"\n}', "never completes"),
        ('depends_on {\ngroup = "db"\ncondition = "up"\n}', 'cannot be "up"'),
    ],
)
def test_a_wrong_block_is_refused(block, words):
    task = 'task "t" { driver = "mock_driver" }'
    result = parse_job(
        f'job "j" {{\ngroup "db" {{\n{task}\n}}\ngroup "web" {{\n{block}\n{task}\n}}\n}}', filename="j.hcl"
    )
    assert result.job is None and words in str(result.diagnostics[0]), result.diagnostics
    assert result.diagnostics[0].range.line >= 6


async def test_a_revert_does_not_run_the_old_migration_again(site):
    def version(mark):
        update = UpdateStrategy(auto_revert=True, progress_deadline_ns=0)
        return job(
            "s",
            group("migrate", once=True, mark=mark, update=update),
            group("web", "migrate", mark=mark, update=update),
        )

    def migrations():
        return [each for each in site.allocs("s") if each.task_group == "migrate"]

    for mark in "12":
        await site.submit(version(mark))
        await site.say("s", "migrate", ClientStatus.COMPLETE, healthy=True)
        await site.say("s", "web", healthy=mark == "1")
    assert site.state.job("default", "s").reverts_to == 0
    await site.say("s", "web", healthy=True)
    assert site.state.latest_deployment("default", "s").status == DeploymentStatus.SUCCESSFUL
    # also when so many versions follow that the revert is old
    for count in range(2, 12):
        await site.call(api.JOB_SCALE, api.JobScaleRequest(job_id="s", group="web", count=count))
        await site.rest()
        await site.say("s", "web", healthy=True)
    assert (
        len(site.of("s", "web")) == 11 and len(migrations()) == 2 and "migrate" not in await site.lines("s")
    )
    for mark in "31":
        await site.submit(version(mark))
        await site.say("s", "migrate", ClientStatus.COMPLETE, healthy=True)
    assert len(migrations()) == 4


async def test_a_dependency_on_a_job_skips_its_groups_without_allocations(site):
    await site.submit(job("a", group("main"), group("optional", count=0)))
    await site.submit(job("whole", group("g", Dependency(job="a", condition="started"))))
    await site.submit(job("named", group("g", Dependency(job="a", group="optional"))))
    await site.say("a", "main")
    assert site.live("whole") and "its count is 0" in await site.lines("named")


async def test_a_group_that_may_complete_runs_again_only_when_the_job_is_submitted(site):
    spec = job("s", group("seed", may_complete=True), group("web", "seed"))
    await site.submit(spec)
    await site.say("s", "seed", ClientStatus.COMPLETE, healthy=True)
    await site.say("s", "web", healthy=True)
    await site.call(api.SYSTEM_GC, api.Write())
    await site.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id="s"))
    await site.rest()
    assert not site.of("s", "seed") and (await site.why("s")).health == "healthy"
    assert (await site.call(api.JOB_PLAN, api.JobPlanRequest(job=spec))).annotations["seed"].place == 1
    await site.submit(spec)
    assert site.of("s", "seed")


async def test_a_replacement_waits_while_the_check_of_a_starting_database_only_warns(site):
    check = Check(name="ready", type="script", command="true", interval_ns=SECOND, timeout_ns=SECOND)
    (task,) = group("db").tasks
    task = replace(task, services=(Service(name="db", checks=(check,)),))

    async def check_says(status):
        (db,) = site.of("s", "db")
        await offer(site, site.machine, db, instance(db, "db", task=task.name, status=status))
        await site.rest()

    await site.submit(job("s", replace(group("db"), tasks=(task,)), group("web", "db")))
    await check_says(Health.PASSING)
    for name in ("db", "web"):
        await site.say("s", name, healthy=True)
        await check_says(Health.PASSING)
    for name in ("db", "web"):
        await site.say("s", name, ClientStatus.FAILED)
    await asyncio.sleep(60)
    await check_says(Health.WARNING)
    assert not site.of("s", "web")
    await check_says(Health.PASSING)
    assert site.of("s", "web"), await site.lines("s")


@pytest.mark.parametrize("has_check", [True, False])
async def test_only_a_passing_check_lets_a_group_skip_min_healthy_time(site, has_check):
    check = Check(name="ready", type="script", command="true", interval_ns=SECOND, timeout_ns=SECOND)
    (task,) = group("db").tasks
    task = replace(task, services=(Service(name="db", checks=(check,) if has_check else ()),))
    early = group("web", Dependency(group="db", skip_min_healthy_time=True))
    await site.submit(job("s", replace(group("db"), tasks=(task,)), early, group("report", "db")))
    await site.say("s", "db")
    (db,) = site.of("s", "db")
    assert not site.of("s", "web")

    for status in (Health.FAILING, Health.WARNING, Health.PASSING):
        await offer(site, site.machine, db, instance(db, "db", task=task.name, status=status))
        await site.rest()
        assert bool(site.of("s", "web")) is (has_check and status is Health.PASSING)
    assert not site.of("s", "report")

    await site.say("s", "db", healthy=True)
    await offer(site, site.machine, db, instance(db, "db", task=task.name, status=Health.PASSING))
    await site.rest()
    assert site.of("s", "web") and site.of("s", "report")
