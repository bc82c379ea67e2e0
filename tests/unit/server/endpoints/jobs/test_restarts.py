"""`job restart` starts what waits for its next attempt, and `job why` names it."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, Eligibility, JobType, TaskStateName
from daemon.model.errors import InvalidInput
from daemon.model.policies import SECOND, ReschedulePolicy, UpdateStrategy
from daemon.model.tasks import TaskState
from daemon.node.runner import task_events
from tests.support.serverkit import make_job

HOUR = 3600 * SECOND
SLOW = ReschedulePolicy(delay_ns=HOUR, delay_function="constant")
ONCE = ReschedulePolicy(
    attempts=1, unlimited=False, interval_ns=HOUR, delay_ns=5 * SECOND, delay_function="constant"
)
NEVER = ReschedulePolicy(attempts=0, unlimited=False)
NO_DEPLOYMENT = UpdateStrategy(max_parallel=0)


def job_with(policy, update=NO_DEPLOYMENT, **changes):
    if changes.get("type") is JobType.BATCH:
        update = None
    return make_job(group={"reschedule_policy": policy, "update": update}, **changes)


async def report(kit, alloc, status, **details):
    await kit.report(kit.nodes[alloc.node_id], alloc, status, **details)
    await asyncio.sleep(0.5)  # sleep: for the evaluation that follows


async def run(kit, job):
    await kit.node()
    await kit.run_and_settle(job)
    for alloc in kit.live("web"):
        await report(kit, alloc, ClientStatus.RUNNING)


async def fail(kit):
    alloc = kit.live("web")[0]
    await report(kit, alloc, ClientStatus.FAILED)
    return alloc


async def restart(kit, replacements=ClientStatus.RUNNING, **options):
    """Its steps, while the node reports this status of each new allocation."""
    steps = []
    while not steps or (steps[-1].cursor and not steps[-1].failure):
        assert len(steps) < 30, steps[-1]
        request = api.JobRestartRequest(job_id="web", cursor=steps[-1].cursor if steps else "", **options)
        steps.append(await kit.call(api.JOB_RESTART, request))
        for node in kit.nodes.values():
            await kit.beat(node)
        for alloc in kit.live("web"):
            if alloc.client_status is ClientStatus.PENDING:
                await report(kit, alloc, replacements)
        await kit.end_stopped()
    return steps


async def advice(kit):
    return "\n".join(line for group in (await kit.why("web")).groups for line in group.lines)


async def waiting_service(kit):
    await run(kit, job_with(SLOW))
    await fail(kit)


async def waiting_batch_job(kit):
    await run(kit, job_with(SLOW, type=JobType.BATCH))
    await fail(kit)


async def waiting_system_job(kit):
    await run(kit, job_with(None, type=JobType.SYSTEM))
    while kit.live("web"):
        await fail(kit)


async def waiting_in_a_deployment(kit):
    await run(kit, job_with(SLOW, UpdateStrategy()))
    await fail(kit)
    await asyncio.sleep(2)  # sleep: for the deployment's controller


async def use_up_attempts(kit, **changes):
    await run(kit, job_with(ONCE, **changes))
    await fail(kit)
    await kit.until("the only replacement", lambda: kit.live("web"))
    await fail(kit)


async def failed_deployment(kit):
    await waiting_in_a_deployment(kit)
    deployment = kit.server.context.state.latest_deployment("default", "web")
    await kit.call(api.DEPLOYMENT_FAIL, api.DEPLOYMENT_FAIL.request(deployment_id=deployment.id))


WAITS = [waiting_service, waiting_batch_job, waiting_system_job, waiting_in_a_deployment]


@pytest.mark.parametrize("situation", [*WAITS, use_up_attempts, failed_deployment])
async def test_a_job_that_is_down_runs_again(kit, situation):
    await situation(kit)
    assert not kit.live("web")
    if situation in WAITS:
        assert "`encamp job restart web`" in await advice(kit)
    steps = await restart(kit)
    (replacement,) = kit.live("web")
    assert (steps[-1].finished, steps[-1].failure, steps[-1].total) == ((replacement.id,), "", 1)


async def test_the_replacement_comes_before_the_running_instances_and_is_not_restarted(kit):
    await run(kit, job_with(SLOW, count=2))
    failed = await fail(kit)
    (running,) = kit.live("web")
    steps = await restart(kit, reschedule=True)
    assert [step.begun for step in steps if step.begun] == [(failed.id,), (running.id,)]
    assert len(kit.live("web")) == 2


async def test_all_at_once_includes_the_replacement(kit):
    await run(kit, job_with(SLOW, count=2))
    await fail(kit)
    steps = await restart(kit, reschedule=True, batch_size="100%")
    assert len(steps[0].begun) == 2
    assert {id_ for step in steps for id_ in step.finished} == {alloc.id for alloc in kit.live("web")}


async def test_other_groups_keep_waiting(kit):
    job = job_with(SLOW)
    await run(kit, replace(job, task_groups=(*job.task_groups, replace(job.task_groups[0], name="other"))))
    await fail(kit)
    await fail(kit)
    assert "`encamp job restart -group other web`" in await advice(kit)
    await restart(kit, group="other")
    assert [alloc.task_group for alloc in kit.live("web")] == ["other"]


async def test_a_replacement_that_fails_again_fails_the_restart(kit):
    await waiting_service(kit)
    steps = await restart(kit, replacements=ClientStatus.FAILED)
    assert "has failed after the restart" in steps[-1].failure
    assert len(kit.allocs("web")) == 2


async def test_a_replacement_without_a_place_fails_the_restart(kit):
    await waiting_service(kit)
    (node_id,) = kit.nodes
    closed = api.NodeEligibilityRequest(node_id=node_id, eligibility=Eligibility.INELIGIBLE)
    await kit.call(api.NODE_ELIGIBILITY, closed)
    assert "encamp job why web" in (await restart(kit))[-1].failure


async def finished_batch_job(kit):
    await use_up_attempts(kit, type=JobType.BATCH)


async def never_rescheduled(kit):
    await run(kit, job_with(NEVER))
    await fail(kit)


async def crashed_its_agent(kit):
    await run(kit, job_with(SLOW))
    crash = task_events.driver_failure(1, "it has ended the agent", ended_agent=True)
    state = TaskState(state=TaskStateName.DEAD, failed=True, events=(crash,))
    await report(kit, kit.live("web")[0], ClientStatus.FAILED, state=state)


@pytest.mark.parametrize("situation", [finished_batch_job, never_rescheduled, crashed_its_agent])
async def test_what_must_not_run_again_stays_down(kit, situation):
    await situation(kit)
    assert "job restart" not in await advice(kit)
    with pytest.raises(InvalidInput, match="encamp job why web"):
        await restart(kit)


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"task": "typo"}, "has no task 'typo' to restart .it has: t."),
        ({"task": "t", "all_tasks": True}, "exclusive"),
    ],
)
async def test_a_wrong_choice_of_tasks_is_refused(kit, options, why):
    await run(kit, job_with(SLOW))
    with pytest.raises(InvalidInput, match=why):
        await restart(kit, **options)


async def test_a_failed_allocation_without_the_chosen_task_keeps_waiting(kit):
    job = job_with(SLOW)
    [group] = job.task_groups
    other = replace(group, name="other", tasks=(replace(group.tasks[0], name="wanted"),))
    await run(kit, replace(job, task_groups=(group, other)))
    await fail(kit)
    await fail(kit)
    await restart(kit, task="wanted")
    assert [alloc.task_group for alloc in kit.live("web")] == ["other"]


async def scale_to_zero(kit):
    await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=0))


async def rename_group(kit):
    job = job_with(SLOW, count=2)
    await kit.run(replace(job, task_groups=(replace(job.task_groups[0], name="renamed"),)))


async def drain_node(kit):
    [node_id] = kit.nodes
    spec = api.DrainSpec(deadline_ns=-1)
    await kit.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, drain_spec=spec))


@pytest.mark.parametrize(
    ("job", "event"),
    [
        (job_with(SLOW, count=2), scale_to_zero),
        (job_with(SLOW, count=2), rename_group),
        (job_with(None, type=JobType.SYSTEM), drain_node),
    ],
)
async def test_a_restart_does_not_wait_for_an_instance_that_is_no_longer_wanted(kit, job, event):
    await run(kit, job)
    request = api.JobRestartRequest(job_id="web", reschedule=True, batch_size="100%")
    begun = await kit.call(api.JOB_RESTART, request)
    assert begun.begun
    await event(kit)
    await asyncio.sleep(2)  # sleep: for the evaluation
    await kit.end_stopped()
    last = await kit.call(api.JOB_RESTART, replace(request, cursor=begun.cursor))
    assert (last.cursor, last.failure, last.begun) == ("", "", ())
