"""The verdict about a version, as a client gets it that knows only the job and the version."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.outcomes import Action, Stage, Verdict
from daemon.health.deadlines import Deadlines
from daemon.health.outcomes.aftermath import job_outcome
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.errors import NotFound
from daemon.model.networking.route import Route
from daemon.model.policies import SECOND, ReschedulePolicy, UpdateStrategy
from daemon.model.tasks import STDERR, EventType, TaskEvent, TaskState
from tests.support.aclkit import ask, token_for
from tests.support.serverkit import cancelled, make_job
from tests.support.virtual_time import monotonic, time_ns

RUNNING, FAILED, COMPLETE = ClientStatus.RUNNING, ClientStatus.FAILED, ClientStatus.COMPLETE
RULES = UpdateStrategy(min_healthy_time_ns=10 * SECOND, healthy_deadline_ns=60 * SECOND, max_parallel=5)
NEVER = ReschedulePolicy(attempts=0, unlimited=False)


def service(release="1", *, count=1, **rules):
    group = {"update": replace(RULES, **rules)}
    return make_job(count=count, group=group, task={"env": {"RELEASE": release}})


def unwatched(**options):
    """It gets no deployment."""
    return service(max_parallel=0, **options)


def batch(**options):
    return make_job(type=JobType.BATCH, group={"reschedule_policy": NEVER}, **options)


def crash(restarts=0, **state):
    event = TaskEvent(
        type=EventType.TERMINATED,
        time_ns=time_ns(),
        exit_code=3,
        display_message="Exit Code: 3",
        details={STDERR: "no such table"},
    )
    events = (event, *[TaskEvent(type=EventType.RESTARTING, time_ns=time_ns())] * bool(restarts))
    return TaskState(started_at_ns=time_ns() - SECOND, events=events, restarts=restarts, **state)


def crash_loop():
    return crash(restarts=2, last_restart_ns=time_ns())


def fatal_crash():
    return crash(state=TaskStateName.DEAD, failed=True, finished_at_ns=time_ns())


class Site:
    def __init__(self, kit, node):
        self.kit = kit
        self.node = node

    async def beat(self):
        while True:
            await self.kit.beat(self.node)
            await asyncio.sleep(5)

    async def submit(self, job):
        answer = await self.kit.run(job)
        await self.kit.settled(answer.eval_id)
        return answer

    async def report(self, status=RUNNING, *, only=None, **facts):
        """For the allocations that are meant to run, or the first few."""
        for alloc in self.kit.live("web")[:only]:
            await self.kit.report(self.node, alloc, status, **facts)
        await self.kit.end_stopped()
        await asyncio.sleep(1)

    async def release(self, job):
        await self.submit(job)
        await self.report(healthy=True)

    async def ask(self, **query):
        return await self.kit.call(api.JOB_OUTCOME, api.JobOutcomeQuery(id="web", **query))

    async def verdict(self, **query):
        return (await self.ask(**query)).outcome.verdict

    async def fail_deployment(self):
        row = self.kit.server.context.state.latest_deployment("default", "web")
        await self.kit.call(api.DEPLOYMENT_FAIL, api.DEPLOYMENT_FAIL.request(deployment_id=row.id))
        await asyncio.sleep(1)


@pytest.fixture
async def site(kit):
    site = Site(kit, await kit.node())
    beats = asyncio.create_task(site.beat())
    yield site
    await cancelled(beats)


# ---- without a deployment ----


@pytest.mark.parametrize(
    ("status", "healthy", "verdict"),
    [
        (RUNNING, True, Verdict.HEALTHY),
        (RUNNING, None, Verdict.UNDER_WAY),
        (ClientStatus.PENDING, None, Verdict.UNDER_WAY),
        (RUNNING, False, Verdict.UNHEALTHY),
        (FAILED, None, Verdict.UNHEALTHY),
    ],
)
async def test_a_service_goes_by_the_report_of_its_node(site, status, healthy, verdict):
    await site.submit(unwatched())
    await site.report(status, healthy=healthy)
    assert await site.verdict() is verdict


async def test_a_failure_names_its_event_and_the_next_commands(site):
    await site.submit(unwatched())
    [alloc] = site.kit.live("web")
    await site.report(FAILED, state=fatal_crash())
    outcome = (await site.ask()).outcome
    assert "will be rescheduled" in outcome.headline and outcome.ailing[0].id == alloc.id
    assert outcome.details[:2] == ('Task "t": Terminated: Exit Code: 3', "  | no such table")
    assert f"encamp alloc status {alloc.id[:8]}" in outcome.details[2]


async def test_what_was_replaced_or_is_of_another_version_does_not_count(site):
    await site.submit(unwatched())
    await site.report(FAILED)
    await site.release(unwatched(release="2"))
    assert await site.verdict() is Verdict.HEALTHY
    await site.submit(unwatched(release="3"))
    assert await site.verdict() is Verdict.UNDER_WAY


async def test_without_a_report_running_long_enough_counts_and_a_crash_begins_that_again(site):
    await site.submit(unwatched())
    await site.report()
    await asyncio.sleep(12)
    assert await site.verdict() is Verdict.UNDER_WAY
    await asyncio.sleep(3)
    assert await site.verdict() is Verdict.HEALTHY
    await site.report(state=crash(state=TaskStateName.RUNNING, restarts=1, last_restart_ns=time_ns()))
    assert await site.verdict() is Verdict.UNDER_WAY


@pytest.mark.parametrize(("healthy", "verdict"), [(None, Verdict.TIMED_OUT), (True, Verdict.UNHEALTHY)])
async def test_a_crash_loop_ends_at_the_deadline_with_its_output(site, healthy, verdict):
    await site.submit(unwatched())
    await site.report(healthy=healthy, state=crash_loop())
    await asyncio.sleep(55)
    assert await site.verdict() is Verdict.UNDER_WAY
    await asyncio.sleep(15)
    outcome = (await site.ask()).outcome
    assert outcome.verdict is verdict and "healthy_deadline of 1m" in outcome.headline
    assert "  | no such table" in outcome.details


async def test_all_must_be_healthy_and_each_one_extends_the_deadline(site):
    await site.submit(unwatched(count=2))
    await asyncio.sleep(50)
    await site.report(only=1, healthy=True)
    await asyncio.sleep(50)
    outcome = (await site.ask()).outcome
    assert (outcome.verdict, outcome.groups[0].text) == (Verdict.UNDER_WAY, "1 of 2 healthy")
    await asyncio.sleep(20)
    assert await site.verdict() is Verdict.TIMED_OUT


async def test_a_job_of_no_allocations_is_up(site):
    await site.submit(service(count=0))
    assert await site.verdict() is Verdict.HEALTHY


async def test_a_system_job_counts_what_was_placed(site):
    await site.submit(make_job(type=JobType.SYSTEM, datacenters=("elsewhere",)))
    assert await site.verdict() is Verdict.BLOCKED
    await site.submit(make_job(type=JobType.SYSTEM))
    assert await site.verdict() is Verdict.UNDER_WAY
    await site.report(healthy=True)
    assert await site.verdict() is Verdict.HEALTHY


async def test_a_job_is_blocked_until_there_is_room(site):
    await site.submit(unwatched(count=50))
    answer = await site.ask()
    assert answer.outcome.verdict is Verdict.BLOCKED and not answer.is_final
    await site.kit.node("n2")
    await asyncio.sleep(1)
    assert await site.verdict() is Verdict.UNDER_WAY


# ---- with a deployment ----


async def test_a_deployment_counts_only_reports_and_decides_about_failures(site):
    await site.submit(service(count=2))
    await site.report()
    await site.report(only=1, healthy=False, state=crash_loop())
    await asyncio.sleep(100)
    answer = await site.ask()
    [group], [ailing] = answer.outcome.groups, answer.outcome.ailing
    assert (answer.outcome.verdict, group.healthy, answer.actions) == (Verdict.UNDER_WAY, 0, (Action.FAIL,))
    assert group.deadline_ns and ailing.has_failed and "  | no such table" in ailing.lines


@pytest.mark.parametrize(
    ("auto_promote", "verdict"), [(False, Verdict.PROMOTABLE), (True, Verdict.UNDER_WAY)]
)
async def test_healthy_canaries_wait_for_a_person(site, auto_promote, verdict):
    await site.release(service(count=2))
    await site.submit(service("2", count=2, canary=1, auto_promote=auto_promote))
    answer = await site.ask()
    assert answer.outcome.verdict is Verdict.UNDER_WAY and Action.PROMOTE in answer.actions
    await site.report(healthy=True)
    assert await site.verdict() is verdict


async def test_a_failed_version_keeps_its_verdict_and_has_that_of_its_revert(site):
    await site.release(service(auto_revert=True))
    await site.submit(service("bad", auto_revert=True))
    await site.report(FAILED, state=fatal_crash())
    if (await site.ask(version=1)).revert is None:
        await site.fail_deployment()
    answer = await site.ask(version=1)
    assert (answer.revert.verdict, answer.revert.returns_to, answer.is_final) == (Verdict.UNDER_WAY, 0, False)
    await site.report(healthy=True)
    answer = await site.ask(version=1)
    assert (answer.outcome.verdict, answer.revert.verdict) == (Verdict.FAILED, Verdict.HEALTHY)
    assert answer.is_final and "  | no such table" in answer.outcome.details
    assert Action.ROLL_BACK not in answer.actions, "a second rollback would change nothing"
    assert await site.verdict(version=0) is Verdict.HEALTHY


async def test_a_retry_has_a_verdict_of_its_own(site):
    await site.submit(service())
    await site.fail_deployment()
    failed = await site.ask()
    assert (failed.outcome.verdict, failed.actions) == (Verdict.FAILED, (Action.RETRY,))
    await site.kit.run(service())
    assert await site.verdict() is Verdict.UNDER_WAY
    await site.release(service())
    assert await site.verdict() is Verdict.HEALTHY
    assert await site.verdict(deployment_id=failed.outcome.deployment_id) is Verdict.FAILED


async def test_a_version_that_another_overtakes_names_it(site):
    await site.release(service())
    await site.submit(service("2"))
    await site.release(service("3"))
    answer = await site.ask(version=1)
    assert (answer.outcome.verdict, answer.outcome.superseded_by.version) == (Verdict.SUPERSEDED, 2)
    assert "was cancelled" in answer.outcome.headline and answer.actions == (Action.ROLL_BACK,)
    with pytest.raises(NotFound, match="no version 7"):
        await site.ask(version=7)


async def test_a_scaling_supersedes_nothing(site):
    await site.submit(unwatched())
    await site.kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=2))
    await asyncio.sleep(1)
    await site.report(healthy=True)
    assert await site.verdict(version=0) is Verdict.HEALTHY


async def test_a_repeated_submission_follows_the_same_work(site):
    await site.submit(service())
    since_index = (await site.submit(service())).eval_create_index
    await site.report(healthy=True)
    assert (await site.ask(since_index=since_index)).outcome.groups[0].stage is Stage.HEALTHY


async def test_a_service_that_crashes_is_not_called_unchanged(site):
    await site.release(service())
    since_index = (await site.submit(service())).eval_create_index
    assert (await site.ask(since_index=since_index)).outcome.groups[0].stage is Stage.UNCHANGED
    await site.report(healthy=True, state=crash_loop())
    outcome = (await site.ask(since_index=since_index)).outcome
    assert (outcome.verdict, outcome.groups[0].text) == (Verdict.UNDER_WAY, "0 of 1 healthy")
    assert "Exit Code: 3" in outcome.groups[0].trouble


@pytest.mark.parametrize(
    ("status", "needs_operator", "first", "last"),
    [
        ("ready", False, Verdict.HEALTHY, Verdict.HEALTHY),
        ("pending", False, Verdict.UNDER_WAY, Verdict.HEALTHY),
        ("unavailable", True, Verdict.UNREACHABLE, Verdict.UNREACHABLE),
    ],
)
async def test_success_waits_briefly_for_routes(site, status, needs_operator, first, last):
    await site.release(service())
    context = site.kit.server.context
    route = api.RouteStatus(
        id="a.test", url="", status=status, route=Route(host="a.test"), needs_operator=needs_operator
    )
    for verdict in (first, last):
        job, deadlines = context.state.job("default", "web"), Deadlines(context.clock.now_ns())
        query = api.JobOutcomeQuery(id="web")
        outcome = job_outcome(context.state, job, query, deadlines, quotes=False, routes=[route]).outcome
        assert outcome.verdict is verdict
        await asyncio.sleep(20)
    assert ("not ready yet" in str(outcome.warnings)) is (status == "pending")


# ---- values ----


async def set_values(site, unset=(), **values):
    answer = await site.kit.call(
        api.ENV_CHANGE, api.EnvChangeRequest(job_id="web", values=values, unset=unset)
    )
    await asyncio.sleep(1)
    return answer


async def test_a_repeated_change_of_values_names_the_rollout_that_decides_about_it(site):
    await site.release(service())
    first, again = await set_values(site, MODE="bad"), await set_values(site, MODE="bad")
    assert (again.is_changed, again.is_unproven, again.version) == (False, True, first.version)
    assert "is being rolled out" in (await site.ask(version=first.version)).values.text
    await site.fail_deployment()
    answer = await site.ask(version=again.version)
    assert (answer.outcome.verdict, answer.values.undone) == (Verdict.FAILED, ("MODE",))


async def test_a_change_of_values_that_has_worked_is_not_followed_again(site):
    await site.release(service())
    version = (await set_values(site, MODE="good")).version
    await site.report(healthy=True)
    assert not (await set_values(site, MODE="good")).is_unproven
    assert (await site.ask(version=version)).values.text == "The change of MODE is rolled out."
    await set_values(site, unset=("MODE",))
    assert (await set_values(site, unset=("MODE",))).is_unproven
    assert (await site.ask(version=version)).values.replaced == ("MODE",)


# ---- batch jobs and stops ----


@pytest.mark.parametrize(
    ("status", "verdict"),
    [(RUNNING, Verdict.UNDER_WAY), (COMPLETE, Verdict.COMPLETE), (FAILED, Verdict.FAILED)],
)
async def test_a_batch_job(site, status, verdict):
    await site.submit(batch())
    await site.report(status)
    answer = await site.ask()
    assert answer.outcome.verdict is verdict and (Action.RETRY in answer.actions) is (status is FAILED)
    assert await site.verdict(skips_completion=True) is Verdict.PLACED


async def test_a_batch_job_goes_by_the_newest_allocation_of_each_name(site):
    once_more = ReschedulePolicy(attempts=1, interval_ns=3600 * SECOND, delay_ns=5 * SECOND, unlimited=False)
    await site.submit(make_job(type=JobType.BATCH, group={"reschedule_policy": once_more}))
    await site.report(FAILED)
    await asyncio.sleep(10)
    await site.report(COMPLETE)
    assert await site.verdict() is Verdict.COMPLETE
    since_index = (
        await site.submit(make_job(type=JobType.BATCH, group={"reschedule_policy": once_more}))
    ).index
    outcome = (await site.ask(since_index=since_index, skips_completion=True)).outcome
    assert outcome.verdict is Verdict.COMPLETE and "Nothing was run" in outcome.details[0]


async def test_a_stop_cuts_a_batch_job_short_and_is_over_when_nothing_runs(site):
    await site.submit(batch())
    await site.report()
    await site.kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await asyncio.sleep(1)
    assert await site.verdict() is await site.verdict(version=0) is Verdict.UNDER_WAY
    [alloc] = site.kit.allocs("web")
    await site.kit.report(
        site.node, alloc, COMPLETE, event=TaskEvent(type=EventType.KILLED, time_ns=time_ns())
    )
    assert (await site.verdict(), await site.verdict(version=0)) == (Verdict.STOPPED, Verdict.FAILED)


# ---- the query ----


async def test_it_wakes_for_a_report_and_for_a_deadline_but_for_no_other_job(site):
    async def next_verdict():
        began_s, index = monotonic(), (await site.ask()).index
        return await site.verdict(min_query_index=index), round(monotonic() - began_s)

    await site.submit(unwatched())
    waiting = asyncio.create_task(next_verdict())
    await asyncio.sleep(1)
    await site.kit.run(make_job("other"))
    await asyncio.sleep(1)
    await site.report()
    assert await waiting == (Verdict.UNDER_WAY, 2)
    assert await next_verdict() == (Verdict.HEALTHY, 14)
    assert await next_verdict() == (Verdict.HEALTHY, 0)


@pytest.mark.parametrize("capabilities", [("read-job",), ("read-job", "read-logs")])
async def test_only_a_reader_of_logs_gets_the_output(guarded, capabilities):
    site = Site(guarded, await guarded.node())
    await site.submit(unwatched())
    await site.report(FAILED, state=fatal_crash())
    token = await token_for(
        guarded, "reader", f'namespace "default" {{ capabilities = {json.dumps(capabilities)} }}'
    )
    answer = await ask(guarded, api.JOB_OUTCOME, token, id="web")
    assert ("no such table" in str(answer)) is ("read-logs" in capabilities)
