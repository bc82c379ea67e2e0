"""Finished work stays finished, and a retry runs only the rest."""

import asyncio
import random
from collections import Counter

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.policies import ParameterizedConfig, ReschedulePolicy
from daemon.model.releases.dependency import Dependency
from daemon.model.resources import Resources
from daemon.model.tasks import EventType, TaskEvent, TaskState
from tests.support.aclkit import add_node
from tests.support.banks import bank
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job

KILLED = TaskState(
    state=TaskStateName.DEAD,
    started_at_ns=1,
    events=(TaskEvent(type=EventType.KILLING, time_ns=2), TaskEvent(type=EventType.KILLED, time_ns=3)),
)
NO_PROGRAM = TaskState(
    state=TaskStateName.DEAD,
    failed=True,
    events=(TaskEvent(type=EventType.DRIVER_FAILURE, time_ns=2, message="no such program"),),
)


class Nodes:
    """Plays the nodes, and notes what they were told to run."""

    def __init__(self, kit):
        self.kit = kit
        self.runs = []

    async def add(self, name):
        node = await add_node(self.kit, name)
        self.kit.nodes[node.id] = node
        return node

    async def settle(self):
        for node in self.kit.nodes.values():
            await self.kit.beat(node)
        # sleep: virtual time, for the evaluations that follow
        await asyncio.sleep(1.5)
        for alloc in list(self.kit.server.context.state.allocs()):
            if alloc.server_terminal and not alloc.client_terminal:
                await self.report(alloc, ClientStatus.COMPLETE, state=KILLED)

    async def report(self, alloc, status, **details):
        await self.kit.report(self.kit.nodes[alloc.node_id], alloc, status, **details)

    async def end(self, alloc, *, fails=False):
        self.runs.append(f"{alloc.task_group}{alloc.index}")
        await self.report(
            alloc, ClientStatus.FAILED if fails else ClientStatus.COMPLETE, exit_code=int(fails)
        )

    async def work(self, job_id="work", failing=(), rounds=50):
        """Returns what has run, sorted."""
        self.runs = []
        for _ in range(rounds):
            await self.settle()
            live = self.kit.live(job_id)
            if not live:
                break
            for alloc in live:
                await self.end(alloc, fails=f"{alloc.task_group}{alloc.index}" in failing)
        return sorted(self.runs)


@pytest.fixture
async def nodes(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    nodes = Nodes(kit)
    await nodes.add("n1")
    return nodes


def work(count=4, job_id="work", **group):
    never_again = ReschedulePolicy(attempts=0, unlimited=False)
    return make_job(
        job_id, count=count, type=JobType.BATCH, group={"reschedule_policy": never_again, **group}
    )


def with_inputs(count, **group):
    return work(count, inputs=tuple(f"input {number}" for number in range(count)), **group)


def with_group(job, **changes):
    return replace(job, task_groups=(replace(job.task_groups[0], **changes), *job.task_groups[1:]))


def pipeline(**changes):
    (step,) = work(1).task_groups
    steps = (
        replace(step, name="extract"),
        replace(step, name="transform", depends_on=(Dependency(group="extract"),)),
        replace(step, name="load", depends_on=(Dependency(group="transform"),)),
    )
    return replace(work(), task_groups=steps, **changes)


async def retry(kit, job_id="work", **fields):
    return await kit.call(api.JOB_RETRY, api.JobRetryRequest(id=job_id, **fields))


async def status(kit, job_id="work"):
    return await kit.call(api.BATCH_STATUS, api.BatchStatusRequest(id=job_id, failures=True))


def after_a_restart(*, exit_code):
    """A task that was stopped for lack of memory, and then ran to its end."""
    events = [
        TaskEvent(type=EventType.STARTED, time_ns=1),
        TaskEvent(type=EventType.DRIVER, time_ns=2, details={"oom_kills": "1"}),
        TaskEvent(type=EventType.KILLING, time_ns=3),
        TaskEvent(type=EventType.TERMINATED, time_ns=4, exit_code=130),
        TaskEvent(type=EventType.RESTARTING, time_ns=5),
        TaskEvent(type=EventType.STARTED, time_ns=6),
        TaskEvent(
            type=EventType.TERMINATED,
            time_ns=7,
            exit_code=exit_code,
            display_message=f"Exit Code: {exit_code}",
        ),
    ]
    return TaskState(
        state=TaskStateName.DEAD, failed=bool(exit_code), restarts=1, started_at_ns=6, events=tuple(events)
    )


async def test_an_input_is_judged_by_its_last_run(kit, nodes):
    await kit.run(with_inputs(2))
    await nodes.settle()
    first, second = sorted(kit.live("work"), key=lambda alloc: alloc.index)
    await nodes.report(first, ClientStatus.COMPLETE, state=after_a_restart(exit_code=0))
    await nodes.report(second, ClientStatus.FAILED, state=after_a_restart(exit_code=3))
    await nodes.settle()
    progress = await status(kit)
    assert (progress.succeeded, progress.failed) == (1, 1)
    assert [(failure.cause, failure.is_out_of_memory) for failure in progress.failures] == [
        ("Exit Code: 3", False)
    ]
    await retry(kit)
    assert await nodes.work() == ["g1"]


async def warnings_of_plan(kit, job):
    return (await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job))).warnings


@pytest.mark.parametrize(
    ("change", "rest"),
    [
        (lambda job: with_group(job, max_running=4), ["g2", "g3"]),
        (lambda job: replace(job, priority=70), ["g2", "g3"]),
        (lambda job: with_group(job, count=5), ["g2", "g3", "g4"]),
    ],
    ids=["max_running", "priority", "count"],
)
async def test_a_change_of_scheduling_keeps_the_completed_indexes(kit, nodes, change, rest):
    job = work(max_running=2)
    await kit.run(job)
    assert await nodes.work(rounds=1) == ["g0", "g1"]
    assert await warnings_of_plan(kit, change(job)) == ()
    await kit.run(change(job))
    await HttpKit(kit).put("/v1/system/gc")
    assert await nodes.work() == rest


@pytest.mark.parametrize(
    ("steps", "rest"),
    [
        ("set", "g2 g3"),
        ("stop start", "g2 g3"),
        ("stop set set start", "g2 g3"),
        ("stop set retry", "g2 g3"),
        ("stop submit", "g0 g1 g2 g3"),
    ],
)
async def test_a_new_value_and_a_start_repeat_no_finished_input(kit, nodes, steps, rest):
    job = with_inputs(4, max_running=2)
    await kit.run(job)
    await nodes.work(rounds=1)
    for number, step in enumerate(steps.split()):
        if step == "set":
            await kit.call(api.ENV_CHANGE, api.EnvChangeRequest(job_id="work", values={"KEY": str(number)}))
        elif step == "stop":
            await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="work"))
        elif step == "start":
            await HttpKit(kit).put("/v1/encamp/job/work/start")
        else:
            await (retry(kit) if step == "retry" else kit.run(job))
        await nodes.settle()
    assert await nodes.work() == rest.split()


async def test_other_work_runs_again_and_the_plan_says_so(kit, nodes):
    job = work(max_running=2)
    await kit.run(job)
    await nodes.work(rounds=1)
    changed = job.with_tasks(lambda _, task: replace(task, env={"MODE": "new"}))
    assert await warnings_of_plan(kit, changed) == ('2 completed allocations of group "g" will run again',)
    await kit.run(changed)
    assert await nodes.work() == ["g0", "g1", "g2", "g3"]


async def test_other_inputs_are_other_work(kit, nodes):
    await kit.run(with_inputs(2))
    await nodes.work()
    await kit.run(work(2, inputs=("x", "y")))
    assert await nodes.work() == ["g0", "g1"]


async def by_retry(kit, failed):
    await retry(kit)


async def by_evaluation(kit, failed):
    await kit.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id="work", force_reschedule=True))


async def by_stop(kit, failed):
    await kit.call(api.ALLOC_STOP, api.AllocStopRequest(id=failed.id))


@pytest.mark.parametrize("repeat", [by_retry, by_evaluation, by_stop])
@pytest.mark.parametrize(
    ("job", "failing", "rest"),
    [
        (work(), "g2", ["g2"]),
        (with_inputs(4), "g2", ["g2"]),
        (pipeline(), "transform0", ["load0", "transform0"]),
    ],
    ids=["indexes", "inputs", "steps"],
)
async def test_only_what_has_failed_runs_again_and_then_the_later_steps(
    kit, nodes, repeat, job, failing, rest
):
    await kit.run(job)
    await nodes.work(failing=[failing])
    (failed,) = [alloc for alloc in kit.allocs("work") if alloc.client_status is ClientStatus.FAILED]
    await repeat(kit, failed)
    assert await nodes.work() == rest
    ended = await status(kit)
    assert (ended.is_over, ended.succeeded, ended.failed) == (True, ended.total, 0)


async def test_a_retry_gives_more_memory_only_to_what_has_failed(kit, nodes):
    await kit.run(pipeline())
    await nodes.work(failing=["transform0"])
    await retry(kit, memory_mb=300)
    assert await nodes.work() == ["load0", "transform0"]
    latest = sorted(kit.allocs("work"), key=lambda alloc: alloc.create_index)
    memory_mb = {alloc.task_group: alloc.allocated_resources.tasks["t"].memory_mb for alloc in latest}
    assert memory_mb == {"extract": 64, "transform": 300, "load": 64}


async def test_a_retry_changes_the_limits(kit, nodes):
    await kit.run(with_inputs(4, max_running=1))
    await nodes.work(failing=["g1", "g2", "g3"])
    await retry(kit, timeout_ns=10**12, max_running=2)
    assert await nodes.work(rounds=1) == ["g1", "g2"]
    stored = (await kit.call(api.JOB_GET, api.IdQuery(id="work"))).job
    assert stored.task_groups[0].max_run_duration_ns == 10**12


@pytest.mark.parametrize("has_inputs", [True, False])
async def test_a_service_takes_the_room_of_inputs_and_of_no_other_work(kit, nodes, has_inputs):
    quarter = {"resources": Resources(cpu=1000, memory_mb=64)}
    job = replace(with_inputs(8) if has_inputs else work(8), priority=30)
    await kit.run(job.with_tasks(lambda _, task: replace(task, **quarter)))
    await kit.run(replace(with_inputs(1), id="other", priority=1))
    await nodes.settle()
    await kit.run(make_job("web", task={"resources": Resources(cpu=2500, memory_mb=64)}))
    await nodes.settle()
    assert (len(kit.live("web")), len(kit.live("work"))) == ((1, 1) if has_inputs else (0, 4))
    assert await nodes.work() == [f"g{number}" for number in range(8)]


async def test_a_job_that_gave_up_on_a_retried_one_follows_it(kit, nodes):
    await kit.run(work(1))
    await kit.run(work(1, "report", depends_on=(Dependency(job="work"),)))
    await nodes.work(failing=["g0"])
    assert [job.job_id for job in (await retry(kit)).jobs] == ["work", "report"]
    assert await nodes.work("report") == []
    await nodes.work()
    assert await nodes.work("report") == ["g0"]


async def test_the_retry_of_a_parent_continues_its_failed_launches(kit, nodes):
    await kit.run(pipeline(parameterized_job=ParameterizedConfig()))
    request = api.JobDispatchRequest(job_id="work")
    good, bad = [(await kit.call(api.JOB_DISPATCH, request)).dispatched_job_id for _ in range(2)]
    await nodes.work(good)
    await nodes.work(bad, failing=["transform0"])
    assert [job.job_id for job in (await retry(kit, memory_mb=100)).jobs] == [bad]
    assert await nodes.work(bad) == ["load0", "transform0"]
    counts = (await kit.call(api.JOB_LAUNCHES, api.LaunchListRequest(id="work"))).counts
    assert (counts.complete, counts.failed) == (2, 0)


async def test_a_failed_job_names_the_retry(kit, nodes):
    await kit.run(work())
    await nodes.work(failing=["g1"])
    (group,) = (await kit.why("work")).groups
    assert "`encamp job retry work` runs only what has failed again." in group.lines


async def test_a_retry_without_a_failure_or_of_a_service_is_refused(kit, nodes):
    await kit.run(work())
    await nodes.work()
    with pytest.raises(Conflict, match="nothing that has failed"):
        await retry(kit)
    await kit.run(make_job("web"))
    with pytest.raises(InvalidInput, match="encamp job restart web"):
        await retry(kit, "web")


async def test_a_job_that_is_still_stopping_is_not_retried(kit, nodes):
    await kit.run(with_inputs(2))
    await nodes.settle()
    finishing = kit.live("work")[0]
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="work"))
    with pytest.raises(Conflict, match="still stopping"):
        await retry(kit)
    await nodes.end(finishing)
    await nodes.settle()
    await retry(kit)
    assert await nodes.work() == [f"g{1 - finishing.index}"]


async def test_a_node_on_which_nothing_starts_fails_no_input(kit, nodes):
    broken = await nodes.add("n2")
    await kit.run(with_inputs(100))
    for _ in range(10):
        await nodes.settle()
        for alloc in kit.live("work"):
            if alloc.node_id == broken.id:
                await nodes.report(alloc, ClientStatus.FAILED, state=NO_PROGRAM)
            else:
                await nodes.end(alloc)
    ended = await status(kit)
    assert (ended.is_over, ended.succeeded, ended.failed) == (True, 100, 0)
    assert [(failure.node_name, "no such program" in failure.cause) for failure in ended.failed_starts] == [
        ("n2", True)
    ]


async def test_a_job_that_starts_nowhere_ends_and_can_be_retried(kit, nodes):
    await kit.run(with_inputs(50, max_running=2))
    for _ in range(5):
        await nodes.settle()
        for alloc in kit.live("work"):
            await nodes.report(alloc, ClientStatus.FAILED, state=NO_PROGRAM)
    assert (await status(kit)).is_over
    assert len(kit.allocs("work")) == 2
    await retry(kit)
    assert len(await nodes.work()) == 50


@pytest.mark.parametrize("seed", bank(range(4), range(4, 200)))
async def test_no_order_of_events_repeats_or_forgets_an_input(kit, nodes, seed):
    chance = random.Random(seed)
    job = with_inputs(12, max_running=3)
    await kit.run(job)
    succeeded = Counter()
    for _ in range(40):
        stored = kit.server.context.state.job("default", "work")
        event = chance.choice(["end"] * 5 + ["fail", "throttle", "retry", "cancel", "collect"])
        live = kit.live("work")
        if event in ("end", "fail") and live:
            alloc = chance.choice(live)
            await nodes.end(alloc, fails=event == "fail")
            succeeded[alloc.index] += event == "end"
        elif event == "throttle" and not stored.stop:
            await kit.run(with_group(job, max_running=chance.randint(1, 5)))
        elif event == "retry" and ((await status(kit)).failed or stored.stop) and succeeded.total() < 12:
            if stored.stop:
                await nodes.settle()
            await retry(kit)
        elif event == "cancel":
            await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="work"))
        elif event == "collect" and stored.status != "dead" and not stored.stop:
            await HttpKit(kit).put("/v1/system/gc")
        if chance.random() < 0.7:
            await nodes.settle()
        assert (await status(kit)).succeeded == succeeded.total()
    succeeded.update(int(run[1:]) for run in await nodes.work())
    if succeeded.total() < 12:
        await retry(kit)
        succeeded.update(int(run[1:]) for run in await nodes.work())
    assert succeeded == Counter(range(12))
    assert (await status(kit)).is_over
