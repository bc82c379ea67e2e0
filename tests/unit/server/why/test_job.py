"""`job why`: the right reason, in plain words, in each situation."""

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, Eligibility, JobType
from daemon.model.job import VolumeMount, VolumeRequest
from daemon.model.node import DriverInfo, HostVolume, NodeResources
from daemon.model.policies import Constraint, ReschedulePolicy, UpdateStrategy
from daemon.model.resources import Network, Port, Resources
from daemon.model.scopes import NodePool
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.node.runner import task_events
from daemon.server.controllers.gc.rules import Ages
from daemon.state.commands import NodePoolUpsert
from tests.support.serverkit import Kit, make_job, make_node
from tests.support.virtual_time import time_ns


async def words(kit: Kit, job_id: str = "web") -> str:
    answer = await kit.why(job_id)
    lines = [answer.headline, *(line for group in answer.groups for line in group.lines)]
    return "\n".join(lines)


async def test_no_node_at_all(kit: Kit) -> None:
    await kit.run_and_settle(make_job())
    said = await words(kit)
    assert "no node has joined" in said
    assert "1 allocation missing" in said


async def test_wrong_datacenter(kit: Kit) -> None:
    await kit.node(datacenter="dc2")
    await kit.run_and_settle(make_job(datacenters=("dc1",)))
    assert '"dc1"' in await words(kit)


async def test_wrong_pool(kit: Kit) -> None:
    await kit.node()
    await kit.server.propose(NodePoolUpsert(time_ns=1, pool=NodePool(name="gpu")))
    await kit.run_and_settle(make_job(node_pool="gpu"))
    assert '"gpu"' in await words(kit)


async def test_a_constraint_removes_all(kit: Kit) -> None:
    await kit.node("n1")
    await kit.node("n2")
    arm = Constraint(l_target="${attr.cpu.arch}", r_target="arm64")
    await kit.run_and_settle(make_job(constraints=(arm,)))
    said = await words(kit)
    assert "${attr.cpu.arch} = arm64" in said and "2 nodes" in said


async def test_a_missing_driver(kit: Kit) -> None:
    await kit.node(drivers={})
    await kit.run_and_settle(make_job())
    assert "mock_driver" in await words(kit)


async def test_the_reason_for_a_missing_driver_is_in_every_explanation(kit: Kit) -> None:
    await kit.node(drivers={"mock_driver": DriverInfo(detected=False, health_description="disabled")})
    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=make_job()))
    ended = await kit.run_and_settle(make_job())
    followed = await kit.call(api.EVAL_GET, api.EVAL_GET.request(id=ended.id))
    for said in (await words(kit), str(plan.explanations), str(followed.explanations)):
        assert 'driver mock_driver on node "n1": disabled' in said


@pytest.mark.parametrize("stderr", ["", "cannot bind port 443"])
async def test_a_replacement_does_not_hide_the_failure_before_it(kit: Kit, stderr: str) -> None:
    node = await kit.node()
    at_once = ReschedulePolicy(unlimited=True, delay_ns=5 * 10**9, delay_function="constant")
    await kit.run_and_settle(make_job(count=1, group={"reschedule_policy": at_once}))
    [first] = kit.live("web")
    details = {"stderr": stderr} if stderr else {}
    event = TaskEvent(type=EventType.TERMINATED, time_ns=time_ns(), exit_code=1, details=details)
    await kit.report(node, first, ClientStatus.FAILED, event=event)
    await kit.until("a replacement", lambda: kit.live("web"))
    said = await words(kit)
    assert stderr in said and "`encamp job logs -all web`" in said


async def test_an_unhealthy_driver(kit: Kit) -> None:
    sick = DriverInfo(detected=True, healthy=False, health_description="engine down")
    await kit.node(drivers={"mock_driver": sick})
    await kit.run_and_settle(make_job())
    said = await words(kit)
    assert "is unhealthy" in said and 'driver mock_driver on node "n1": engine down' in said


@pytest.mark.parametrize(
    ("ask", "dimension", "figure"),
    [
        (Resources(cpu=5000, memory_mb=64), "cpu", "4000"),
        (Resources(cpu=100, memory_mb=9000), "memory", "4096"),
    ],
)
async def test_too_large_for_every_node(kit: Kit, ask: Resources, dimension: str, figure: str) -> None:
    await kit.node()
    await kit.run_and_settle(make_job(task={"resources": ask}))
    said = await words(kit)
    assert dimension in said.lower()
    assert figure in said, said


async def test_a_static_port_that_is_taken(kit: Kit) -> None:
    await kit.node()
    port = {"networks": (Network(reserved_ports=(Port(label="http", value=8080),)),)}
    await kit.run_and_settle(make_job("first", group=port))
    await kit.run_and_settle(make_job("web", group=port))
    assert "8080" in await words(kit)


async def test_distinct_hosts_with_too_few_nodes(kit: Kit) -> None:
    await kit.node()
    distinct = Constraint(operand="distinct_hosts", r_target="true")
    await kit.run_and_settle(make_job(count=2, constraints=(distinct,)))
    assert "distinct_hosts" in await words(kit)


async def test_a_volume_that_no_node_offers(kit: Kit) -> None:
    await kit.node()
    volume = {"volumes": {"data": VolumeRequest(name="data", source="data")}}
    mount = {"volume_mounts": (VolumeMount(volume="data", destination="/data"),)}
    await kit.run_and_settle(make_job(group=volume, task=mount))
    assert "data" in await words(kit)


async def test_a_volume_that_is_read_only(kit: Kit) -> None:
    await kit.node(host_volumes={"data": HostVolume(name="data", path="/srv", read_only=True)})
    volume = {"volumes": {"data": VolumeRequest(name="data", source="data")}}
    mount = {"volume_mounts": (VolumeMount(volume="data", destination="/data"),)}
    await kit.run_and_settle(make_job(group=volume, task=mount))
    said = await words(kit)
    assert "data" in said and "read" in said


async def test_the_only_node_is_ineligible(kit: Kit) -> None:
    node = await kit.node()
    request = api.NodeEligibilityRequest(node_id=node.id, eligibility=Eligibility.INELIGIBLE.value)
    await kit.call(api.NODE_ELIGIBILITY, request)
    await kit.run_and_settle(make_job())
    assert "ineligible" in await words(kit)


async def test_disk_is_short(kit: Kit) -> None:
    small = NodeResources(cpu_shares=4000, memory_mb=4096, disk_mb=10)
    await kit.node(node_resources=small)
    await kit.run_and_settle(make_job())
    assert "disk" in await words(kit)


async def test_a_task_that_cannot_start(kit: Kit) -> None:
    node = await kit.node()
    never = ReschedulePolicy(unlimited=False, attempts=0, interval_ns=0)
    await kit.run_and_settle(make_job(group={"reschedule_policy": never}))
    [alloc] = kit.live("web")
    event = TaskEvent(
        type=EventType.DRIVER_FAILURE, time_ns=time_ns(), display_message="command not found: nginx"
    )
    await kit.report(node, alloc, ClientStatus.FAILED, event=event)
    said = await words(kit)
    assert "command not found: nginx" in said
    assert "allows no replacement" in said


async def test_a_placed_task_that_has_not_started(kit: Kit) -> None:
    await kit.node()
    await kit.run_and_settle(make_job())
    said = await words(kit)
    assert "not started yet" in said and "web.g[0]" in said


async def test_all_is_well(kit: Kit) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job())
    [alloc] = kit.live("web")
    await kit.report(node, alloc, ClientStatus.RUNNING)
    answer = await kit.why("web")
    assert answer.ok and "1 allocation running" in answer.headline
    assert answer.groups[0].lines == ()


async def test_a_stopped_job(kit: Kit) -> None:
    await kit.node()
    await kit.run_and_settle(make_job())
    stopped = await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await kit.settled(stopped.eval_id)
    assert "stopped" in await words(kit)


async def test_a_system_job_that_no_node_can_run(kit: Kit) -> None:
    await kit.node(drivers={})
    job = make_job(type=JobType.SYSTEM, group={"reschedule_policy": None})
    await kit.run_and_settle(job)
    assert "mock_driver" in await words(kit)


async def test_a_suggestion_names_one_change_that_would_place_it(kit: Kit) -> None:
    node = make_node(node_resources=NodeResources(cpu_shares=4000, memory_mb=1900, disk_mb=9000))
    await kit.node("n1", node_resources=node.node_resources)
    await kit.run_and_settle(make_job(task={"resources": Resources(cpu=100, memory_mb=4096)}))
    answer = await kit.why("web")
    metric = answer.groups[0].metric
    assert metric is not None
    assert any("1900" in suggestion for suggestion in metric.suggestions), metric.suggestions
    # and it is true: with that change it is placed
    job = make_job(task={"resources": Resources(cpu=100, memory_mb=1900)})
    evaluation = await kit.run_and_settle(msgspec.structs.replace(job))
    assert not evaluation.failed_tg_allocs


async def test_a_failed_rollout_places_nothing_more(kit: Kit) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job(group={"update": UpdateStrategy()}))
    [rollout] = kit.server.context.state.deployments()
    await kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=rollout.id))
    [alloc] = kit.live("web")
    await kit.report(node, alloc, ClientStatus.FAILED)
    said = await kit.until("the allocation to be over", lambda: not kit.live("web")) and await words(kit)
    assert "the deployment of version 0 failed" in said and "job revert" in said
    # as long as it holds the job back, garbage collection leaves it
    await kit.server.leader.gc.collect(Ages.now())
    assert kit.server.context.state.deployment(rollout.id) is not None


async def test_a_requested_restart_does_not_count_as_a_failure(kit: Kit) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job(count=2))
    asked = task_events.restart_requested(1, "by hand")
    ended = TaskEvent(type=EventType.TERMINATED, time_ns=2)
    again = task_events.restarting(3, 0, "again", other_restarts=1)
    for alloc, events in zip(kit.live("web"), ((asked, ended, again), (ended, again)), strict=True):
        await kit.report(node, alloc, ClientStatus.RUNNING, state=TaskState(restarts=3, events=events))
    said = "\n".join((await kit.why("web")).groups[0].lines)
    assert said.count("is being restarted: by hand") == said.count("keeps restarting (2 restarts)") == 1


async def test_a_copy_that_waits_for_its_restart_does_not_run(kit: Kit) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job(count=2))
    first, second = kit.live("web")
    await kit.report(node, first, ClientStatus.RUNNING)
    ended = TaskEvent(type=EventType.TERMINATED, time_ns=1, details={"stderr": "no such table\nbye"})
    await kit.report(node, second, ClientStatus.RUNNING, state=TaskState(restarts=1, events=(ended,)))
    answer = await kit.why("web")
    assert (answer.groups[0].running, answer.groups[0].missing) == (1, 1)
    assert "1 allocation missing" in answer.headline and "keeps restarting" in answer.groups[0].lines[0]
    assert answer.groups[0].lines[1:4] == (
        "  | no such table",
        "  | bye",
        "`encamp job logs -stderr -all web` shows the full error output.",
    )


async def test_work_that_seems_to_end_its_nodes_waits(kit: Kit) -> None:
    """Lost twice before it began: the third node is not tried at once."""
    for name in ("n1", "n2", "n3"):
        await kit.node(name)
    await kit.run_and_settle(make_job())
    leader = kit.server.leader
    for _ in range(2):
        [alloc] = kit.live("web")
        leader.nodes.heartbeats.forget(alloc.node_id)
        await leader.nodes._mark_silent([alloc.node_id], "silent")
        await kit.until(
            "the evaluation of its loss",
            lambda: all(e.terminal or e.wait_until_ns for e in kit.server.context.state.evals()),
        )
    assert [each.id for each in kit.live("web")] == [alloc.id], "no third node is tried"
    assert "the job may be crashing its nodes" in await words(kit)


async def test_the_task_that_failed_is_blamed_and_not_one_that_was_stopped_for_it(kit: Kit) -> None:
    def ended(code, **facts):
        event = TaskEvent(type=EventType.TERMINATED, time_ns=1, display_message=f"Exit Code: {code}")
        return TaskState(state="dead", events=(event,), **facts)

    node = await kit.node()
    await kit.run_and_settle(make_job())
    states = {"a-sidecar": ended(0), "t": ended(3, failed=True)}
    update = msgspec.structs.replace(
        kit.live("web")[0], client_status=ClientStatus.FAILED, task_states=states
    )
    request = api.NodeUpdateAllocRequest(node_id=node.id, secret_id=node.secret_id, updates=(update,))
    await kit.call(api.NODE_UPDATE_ALLOC, request)
    assert "failed: task 't': Terminated: Exit Code: 3" in await words(kit)
