"""Launches are counted and listed by their latest outcome."""

from collections import Counter

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType, TaskStateName, Trigger
from daemon.model.errors import InvalidInput
from daemon.model.policies import ParameterizedConfig, PeriodicConfig, ReschedulePolicy
from daemon.model.releases.dependency import Dependency
from daemon.model.summary import LaunchCounts
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.state.commands import JobRegister
from tests.support.aclkit import add_node
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job

NEVER_AGAIN = {"reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False)}
KILLED = TaskState(
    state=TaskStateName.DEAD,
    started_at_ns=1,
    events=(TaskEvent(type=EventType.KILLING, time_ns=2), TaskEvent(type=EventType.KILLED, time_ns=3)),
)


@pytest.fixture
async def node(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    return await add_node(kit)


def fan(**changes):
    config = ParameterizedConfig(meta_required=("input",), meta_optional=("mode",))
    fields = {
        "type": JobType.BATCH,
        "parameterized_job": config,
        "group": NEVER_AGAIN,
        "meta": {"team": "data"},
    }
    return make_job("fan", **fields | changes)


async def dispatch(kit, input_="x"):
    request = api.JobDispatchRequest(job_id="fan", meta={"input": str(input_)})
    return (await kit.call(api.JOB_DISPATCH, request)).dispatched_job_id


async def placed(kit, launch_id):
    return await kit.until("a placement", lambda: kit.live(launch_id))


async def has_ended(kit, launch_id):
    await kit.until("the end", lambda: kit.server.context.state.job("default", launch_id).status == "dead")


async def end(kit, node, launch_id, *exit_codes):
    for alloc, code in zip(await placed(kit, launch_id), exit_codes, strict=True):
        await kit.report(node, alloc, ClientStatus.FAILED if code else ClientStatus.COMPLETE, exit_code=code)
    await has_ended(kit, launch_id)


async def stop(kit, node, launch_id):
    """A task that is killed leaves its allocation `complete`."""
    live = kit.live(launch_id)
    await kit.settled((await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=launch_id))).eval_id)
    for alloc in live:
        await kit.report(node, alloc, ClientStatus.COMPLETE, state=KILLED)
    await has_ended(kit, launch_id)


async def run_again(kit, launch_id):
    """A new version of a launch that has ended."""
    launch = (await kit.call(api.JOB_GET, api.IdQuery(id=launch_id))).job
    [group] = launch.task_groups
    task = replace(group.tasks[0], env={"ATTEMPT": str(launch.version)})
    version = replace(launch, stop=False, task_groups=(replace(group, tasks=(task,)),))
    context = kit.server.context
    evaluation = context.evaluation(version, Trigger.JOB_REGISTER)
    await kit.server.propose(JobRegister(time_ns=context.clock.now_ns(), job=version, evaluation=evaluation))


async def listed(kit, **fields):
    return await kit.call(api.JOB_LAUNCHES, api.LaunchListRequest(**{"id": "fan", **fields}))


async def assert_outcome(kit, outcome):
    """Of the only launch, in the list, the counts and the history."""
    answer = await listed(kit)
    [launch] = answer.launches
    [run] = (await kit.call(api.JOB_GET, api.IdQuery(id="fan"))).launches.runs
    is_running = outcome == "running"
    assert (launch.outcome, answer.counts) == (outcome, LaunchCounts(**{outcome: 1}))
    assert run.outcome == ("" if is_running else outcome)
    assert (not run.ended_ns, not launch.end_time_ns) == (is_running, is_running)
    assert bool(launch.cause) == (outcome == "failed")


async def test_all_launches_are_counted_and_listed_with_their_input_and_cause(kit, node):
    await kit.run(fan(max_running=1))
    ids = [await dispatch(kit, number) for number in range(40)]
    for number in range(36):
        await end(kit, node, ids[number], 7 if number in (1, 3, 34) else 0)
    await placed(kit, ids[36])
    await stop(kit, node, ids[36])
    await placed(kit, ids[37])

    answer = await listed(kit)
    counts = {"queued": 2, "running": 1, "complete": 33, "failed": 3, "stopped": 1}
    assert answer.counts == LaunchCounts(**counts)
    assert [launch.id for launch in answer.launches] == ids
    assert Counter(launch.outcome for launch in answer.launches) == counts

    http = HttpKit(kit)
    failed = await http.get("/v1/encamp/job/fan/launches?outcome=failed")
    assert failed["Counts"] == {"Queued": 2, "Running": 1, "Complete": 33, "Failed": 3, "Stopped": 1}
    assert [launch["Meta"] for launch in failed["Launches"]] == [{"input": text} for text in ("1", "3", "34")]
    assert all("Exit Code: 7" in launch["Cause"] for launch in failed["Launches"])

    first = await http.send("GET", "/v1/encamp/job/fan/launches?outcome=failed&per_page=2")
    token = first.headers["x-nomad-nexttoken"]
    second = await http.send(
        "GET", f"/v1/encamp/job/fan/launches?outcome=failed&per_page=2&next_token={token}"
    )
    assert first.json["Counts"] == failed["Counts"] and "x-nomad-nexttoken" not in second.headers
    assert first.json["Launches"] + second.json["Launches"] == failed["Launches"]


@pytest.mark.parametrize("type_", [JobType.BATCH, JobType.SYSBATCH])
@pytest.mark.parametrize("second", ["complete", "failed", "stopped"])
@pytest.mark.parametrize("first", ["complete", "failed", "stopped"])
async def test_a_launch_that_runs_again_has_only_its_latest_outcome(kit, node, first, second, type_):
    async def end_as(outcome):
        await placed(kit, launch_id)
        await assert_outcome(kit, "running")
        if outcome == "stopped":
            await stop(kit, node, launch_id)
        else:
            await end(kit, node, launch_id, int(outcome == "failed"))
        await assert_outcome(kit, outcome)

    await kit.run(fan(type=type_, group=NEVER_AGAIN if type_ is JobType.BATCH else {}))
    launch_id = await dispatch(kit)
    await end_as(first)
    await run_again(kit, launch_id)
    await end_as(second)


async def test_a_forced_reschedule_counts_as_running_also_while_it_waits_for_room(kit, node):
    policy = ReschedulePolicy(attempts=1, interval_ns=3600 * 10**9, delay_ns=5 * 10**9, unlimited=False)
    await kit.run(fan(group={"reschedule_policy": policy}))
    launch_id = await dispatch(kit)
    [alloc] = await placed(kit, launch_id)
    await kit.report(node, alloc, ClientStatus.FAILED, exit_code=1)
    await assert_outcome(kit, "running")
    await end(kit, node, launch_id, 1)
    await assert_outcome(kit, "failed")

    async def set_eligibility(word):
        await kit.call(api.NODE_ELIGIBILITY, api.NODE_ELIGIBILITY.request(node_id=node.id, eligibility=word))

    await set_eligibility("ineligible")
    forced = await kit.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id=launch_id, force_reschedule=True))
    await kit.settled(forced.eval_id)
    await assert_outcome(kit, "running")
    await set_eligibility("eligible")
    await end(kit, node, launch_id, 0)
    await assert_outcome(kit, "complete")


async def test_one_failed_allocation_fails_the_launch(kit, node):
    await kit.run(fan(count=2))
    await end(kit, node, await dispatch(kit), 0, 3)
    [launch] = (await listed(kit)).launches
    assert launch.outcome == "failed" and "Exit Code: 3" in launch.cause


async def test_the_cause_of_a_pipeline_is_the_step_that_has_failed(kit, node):
    [first] = fan().task_groups
    second = replace(first, name="load", depends_on=(Dependency(group="g"),))
    await kit.run(replace(fan(), task_groups=(first, second)))
    await end(kit, node, await dispatch(kit), 3)
    [launch] = (await listed(kit)).launches
    assert launch.cause == "g[0]: task 't': Terminated: Exit Code: 3"


async def test_a_complete_launch_stays_complete_when_it_is_stopped(kit, node):
    await kit.run(fan())
    launch_id = await dispatch(kit)
    await end(kit, node, launch_id, 0)
    await stop(kit, node, launch_id)
    await assert_outcome(kit, "complete")


async def test_a_periodic_job_has_not_failed_while_its_failed_launch_runs_again(kit, node):
    async def health():
        return (await kit.call(api.JOB_GET, api.IdQuery(id="fan"))).health

    await kit.run(fan(parameterized_job=None, periodic=PeriodicConfig(specs=("@yearly",))))
    launch_id = (await kit.call(api.PERIODIC_FORCE, api.PeriodicForceRequest(job_id="fan"))).job_id
    await end(kit, node, launch_id, 1)
    assert await health() == "failed"
    await run_again(kit, launch_id)
    await placed(kit, launch_id)
    assert await health() == "active"
    await end(kit, node, launch_id, 0)
    assert await health() == "idle"
    assert (await listed(kit)).launches[0].meta == {}


async def test_collected_launches_are_not_counted(kit, node):
    await kit.run(fan())
    await end(kit, node, await dispatch(kit), 0)
    await placed(kit, await dispatch(kit))
    await HttpKit(kit).put("/v1/system/gc")
    assert (await listed(kit)).counts == LaunchCounts(running=1)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"id": "web"}, "neither periodic nor parameterized"),
        ({"outcome": "dead"}, "there are: queued, running, complete, failed, stopped"),
        ({"next_token": "x"}, "not the token of a page"),
    ],
)
async def test_a_wrong_request_is_refused(kit, fields, message):
    await kit.run(fan())
    await kit.run(make_job("web"))
    with pytest.raises(InvalidInput, match=message):
        await listed(kit, **fields)
