"""max_running of launched jobs and of groups, and what a busy leader answers."""

from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from daemon.agent.metrics.gather import _of_jobs
from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import Unavailable
from daemon.model.job import Job
from daemon.model.policies import ParameterizedConfig, ReschedulePolicy
from daemon.model.resources import Resources
from daemon.server.config import ServerConfig
from daemon.server.load_shedding import Limits
from tests.support.banks import bank
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job, make_node


def parent(max_running: int) -> Job:
    job = make_job("encode", type=JobType.BATCH, parameterized_job=ParameterizedConfig())
    return msgspec.structs.replace(job, max_running=max_running)


async def dispatched(kit: Kit, count: int) -> list[str]:
    request = api.JobDispatchRequest(job_id="encode")
    return [(await kit.call(api.JOB_DISPATCH, request)).dispatched_job_id for _ in range(count)]


def placed(kit: Kit, children: list[str]) -> list[str]:
    return [child for child in children if kit.live(child)]


async def test_only_so_many_launches_run_and_the_others_say_why(kit: Kit) -> None:
    node = await kit.node()
    await kit.run(parent(2))
    children = await dispatched(kit, 5)
    await kit.until("two to be placed", lambda: len(placed(kit, children)) == 2)
    assert placed(kit, children) == children[:2]
    why = await kit.why(children[3])
    assert not why.ok
    assert (
        why.headline
        == "queued: encode has 2 launches running (max_running is 2), and 1 queued ahead of this one."
    )
    assert (await kit.why(children[2])).headline.endswith("0 queued ahead of this one.")
    of_parent = await kit.why("encode")
    assert of_parent.ok and not of_parent.groups
    assert (
        of_parent.headline
        == "the job is parameterized, with 2 launches running, 3 queued (max_running is 2)."
    )
    (alloc,) = kit.live(children[0])
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    await kit.until("the third to be placed", lambda: placed(kit, children) == children[1:3])
    # stopping one that waits frees nothing, stopping one that runs does
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=children[3]))
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=children[1]))
    await kit.until("the fifth to be placed", lambda: children[4] in placed(kit, children))
    assert kit.allocs(children[3]) == []


async def test_raising_the_limit_lets_more_run(kit: Kit) -> None:
    await kit.node()
    await kit.run(parent(1))
    children = await dispatched(kit, 3)
    await kit.until("one to be placed", lambda: len(placed(kit, children)) == 1)
    await kit.run(parent(3))
    await kit.until("all to be placed", lambda: len(placed(kit, children)) == 3)


async def test_the_line_outlives_the_server(tmp_path: Path) -> None:
    kit = await Kit(ServerConfig(data_dir=tmp_path)).start()
    node = await kit.node()
    await kit.run(parent(1))
    children = await dispatched(kit, 3)
    await kit.until("one to be placed", lambda: len(placed(kit, children)) == 1)
    await kit.close()
    kit = await Kit(ServerConfig(data_dir=tmp_path)).start()
    try:
        assert len(kit.server.leader.evaluation.launches) == 2
        (alloc,) = kit.live(children[0])
        await kit.report(node, alloc, ClientStatus.COMPLETE)
        await kit.until("the next to be placed", lambda: placed(kit, children) == children[1:2])
    finally:
        await kit.close()


async def test_a_group_runs_no_more_than_its_max_running(kit: Kit) -> None:
    node = await kit.node()
    group = {"max_running": 2, "reschedule_policy": ReschedulePolicy(attempts=0, unlimited=False)}
    job = make_job("many", count=5, type=JobType.BATCH, group=group)
    await kit.run_and_settle(job)
    ended: list[str] = []
    for step, status in enumerate((ClientStatus.COMPLETE, ClientStatus.FAILED, ClientStatus.COMPLETE)):
        live = await kit.until(
            "two to run", lambda: (found := kit.live("many")) and len(found) == 2 and found
        )
        why = await kit.why("many")
        line = f"{('3 allocations', '2 allocations', '1 allocation')[step]} queued: max_running allows 2 at a time."
        assert line in why.groups[0].lines
        await kit.report(node, live[0], status, exit_code=int(status == ClientStatus.FAILED))
        ended.append(live[0].name)
    await kit.until("all to be placed", lambda: len(kit.allocs("many")) == 5)
    assert sorted(alloc.name for alloc in kit.allocs("many")) == [f"many.g[{number}]" for number in range(5)]
    assert len(kit.live("many")) == 2


async def test_lowering_the_limit_of_a_group_stops_nothing(kit: Kit) -> None:
    await kit.node()
    job = make_job("many", count=4, type=JobType.BATCH, group={"max_running": 3})
    await kit.run_and_settle(job)
    await kit.run_and_settle(make_job("many", count=4, type=JobType.BATCH, group={"max_running": 1}))
    assert len(kit.live("many")) == 3


async def test_a_busy_leader_says_when_to_come_back() -> None:
    kit = await Kit(ServerConfig(data_dir=None, limits=Limits(launches=2))).start()
    try:
        await kit.run(parent(1))
        # without a node the first waits for room, and the others for the first
        await dispatched(kit, 3)
        with pytest.raises(Unavailable, match=r"busy: 2 launched jobs are queued") as caught:
            await dispatched(kit, 1)
        assert caught.value.details["retry_after_s"] > 0
        children = kit.server.context.state.children("default", "encode")
        assert children is not None and len(children.ids) == 3, "what was refused left nothing behind"
        with pytest.raises(Unavailable, match="the job was not accepted"):
            await kit.run(make_job("web"))
        # stopping is let in
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=next(iter(children.ids))))
    finally:
        await kit.close()


@pytest.mark.parametrize("count", bank([30], [300]))
async def test_without_a_limit_the_work_for_each_waiting_launch_is_constant(kit, count):
    state, commits = kit.server.context.state, kit.server.leader.evaluation.commits
    node, resources = await kit.node(), Resources(cpu=1500, memory_mb=64)
    await kit.run(
        make_job(
            "work", type=JobType.BATCH, parameterized_job=ParameterizedConfig(), task={"resources": resources}
        )
    )
    ids = []
    for _ in range(count):
        launch = await kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id="work"))
        await kit.settled(launch.eval_id)
        ids.append(launch.dispatched_job_id)
    # the first in the queue, then the one that has taken its place, and one behind them
    for at, purge in ((2, False), (2, True), (5, False)):
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=ids.pop(at), purge=purge))
    while len(ids) > 10:
        await kit.until("the two oldest", lambda: all(map(kit.live, ids[:2])))
        await kit.report(node, *kit.live(ids.pop(0)), ClientStatus.COMPLETE)
    await kit.node("n2", node_resources=replace(node.node_resources, cpu_shares=50_000))
    await kit.until(
        "all the others", lambda: all(map(kit.live, ids)) and all(each.terminal for each in state.evals())
    )
    assert commits.plans < 6 * count and not len(kit.server.leader.evaluation.siblings)


async def queued(kit, count, name="encode", **changes):
    """Launches of which the usual node holds one."""
    task = {"resources": Resources(cpu=3000, memory_mb=64)}
    await kit.run(
        make_job(name, type=JobType.BATCH, parameterized_job=ParameterizedConfig(), task=task, **changes)
    )
    request = api.JobDispatchRequest(job_id=name)
    ids = [(await kit.call(api.JOB_DISPATCH, request)).dispatched_job_id for _ in range(count)]
    await kit.until("the evaluations", lambda: not kit.server.leader.evaluation.broker.unfinished)
    return ids


async def test_much_room_goes_to_the_launches_with_the_higher_priority(kit):
    low, high = await queued(kit, 6, "low", priority=10), await queued(kit, 12, "high", priority=90)
    await kit.node(node_resources=replace(make_node().node_resources, cpu_shares=43_000))
    await kit.until("the node to be full", lambda: len(placed(kit, low + high)) == 14)
    assert placed(kit, high + low) == high + low[:2]


async def test_a_newly_admitted_launch_does_not_overtake_one_that_waits_for_room(kit):
    node = await kit.node()
    ids = await queued(kit, 8, max_running=2)
    for expected in ids:
        await kit.until("the evaluations", lambda: not kit.server.leader.evaluation.broker.unfinished)
        assert placed(kit, ids) == [expected]
        await kit.report(node, *kit.live(expected), ClientStatus.COMPLETE)


async def test_launches_behind_the_oldest_give_its_current_reason(kit):
    ids = await queued(kit, 4)
    await kit.node(node_resources=replace(make_node().node_resources, cpu_shares=1000))
    await kit.until("the evaluations", lambda: not kit.server.leader.evaluation.broker.unfinished)
    for id_ in (*ids, "encode"):
        assert (await kit.why(id_)).groups[0].metric.nodes_exhausted == 1
    why = await kit.why(ids[-1])
    assert (await kit.call(api.EVAL_GET, api.IdQuery(id=why.blocked_eval))).explanations["g"] == why.groups[
        0
    ].lines


async def test_enabling_preemption_wakes_waiting_jobs(kit):
    await kit.node()
    await queued(kit, 1, "low", priority=10)
    high = await queued(kit, 1, "high", priority=90)
    assert not placed(kit, high)
    await HttpKit(kit).put(
        "/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}}
    )
    await kit.until("the preemption", lambda: placed(kit, high))


async def test_a_sysbatch_job_says_that_it_waits_for_room(kit):
    await kit.node()
    await queued(kit, 1)
    node = await kit.node("n2")
    await kit.run_and_settle(
        make_job("all", type=JobType.SYSBATCH, task={"resources": Resources(cpu=3000, memory_mb=64)})
    )
    await kit.report(node, *await kit.until("the placement", lambda: kit.live("all")), ClientStatus.COMPLETE)
    assert (await kit.why("all")).headline == '1 allocation missing in group "g".'


async def test_the_launches_of_a_purged_parent_get_no_metrics(kit):
    await queued(kit, 2)
    assert await _of_jobs(kit.server, 10)
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="encode", purge=True))
    assert not await _of_jobs(kit.server, 10)


async def test_a_launch_without_room_is_not_called_running(kit):
    await kit.node()
    ids = await queued(kit, 4, max_running=3)
    assert "1 launch running, 2 waiting for placement" in (await kit.why(ids[-1])).headline


@pytest.mark.parametrize("purge", [False, True])
async def test_the_limit_outlives_the_parent_and_the_leader(tmp_path, purge):
    kit = await Kit(ServerConfig(data_dir=tmp_path)).start()
    try:
        node = await kit.node()
        await kit.run(parent(2))
        children = await dispatched(kit, 5)
        await kit.until("two to be placed", lambda: len(placed(kit, children)) == 2)
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="encode", purge=purge))
        await kit.call(api.SYSTEM_GC, api.Write())
        if not purge:
            assert "stopped, with 2 launches running, 3 queued" in (await kit.why("encode")).headline
        await kit.close()
        kit = await Kit(ServerConfig(data_dir=tmp_path)).start()
        assert (await kit.why(children[-1])).headline.startswith("queued")
        await kit.report(node, *kit.live(children[0]), ClientStatus.COMPLETE)
        await kit.until("the next to be placed", lambda: placed(kit, children) == children[1:3])
        assert len(kit.server.leader.evaluation.launches) == 2
    finally:
        await kit.close()
