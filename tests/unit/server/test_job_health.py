"""The health of a job is the same in the list, in `job status`, in `job why` and in the terminal UI."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.agent.metrics.gather import of_server
from daemon.api import catalog as api
from daemon.api.access import MANAGER
from daemon.api.views import ViewSpec
from daemon.health.job_health import assess
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.errors import NotFound
from daemon.model.job import JobSource
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.connect import Connect, SidecarProxy, SidecarService, Upstream
from daemon.model.networking.service import Check, Health, Service, ServiceInstance
from daemon.model.node import DriverInfo, NodeNetwork
from daemon.model.policies import ParameterizedConfig, ReschedulePolicy, UpdateStrategy
from daemon.model.resources import Network, Port, Resources
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.node.runner import task_events
from daemon.server.views.overview import Counts
from daemon.server.views.tables import TABLES, Indexes
from daemon.state.allocs.task_packing import mentions_restart, pack_states
from daemon.state.commands import AllocClientUpdate, ClientUpdate
from daemon.state.state import State
from tests.sim.loop import EPOCH_NS
from tests.support.serverkit import make_job, make_node
from tests.support.virtual_time import time_ns

HUGE = {"resources": Resources(cpu=100, memory_mb=900_000)}
NEVER = ReschedulePolicy(attempts=0, unlimited=False)


def result_of(steps):
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value


async def health(kit):
    state, now_ns = kit.server.context.state, kit.server.context.clock.now_ns()
    [stub] = (await kit.call(api.JOB_LIST, api.JobListRequest())).jobs
    [row] = TABLES["jobs"].read(state, ViewSpec(), bool, Indexes(None, kit.server.context.health), now_ns)
    assert result_of(Counts(state, kit.server.context.health, MANAGER).read(now_ns)).jobs == {stub.health: 1}
    assert row[TABLES["jobs"].columns.index("status")] == stub.health
    assert (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).health == stub.health
    assert (await kit.why("web")).health == stub.health
    figures = await of_server(kit.server, jobs_max=10)
    assert [each.labels["health"] for each in figures if each.name == "encamp_job_health"] == [stub.health]
    has_alert = any(
        each.value
        for each in figures
        if each.name == "encamp_alerts" and each.labels["kind"] in ("job", "deployment")
    )
    assert has_alert == (
        stub.health in ("failed", "blocked", "unhealthy", "degraded", "restarting", "reverted")
    )
    return stub.health


async def deployed(kit, node, job):
    """Run a job until its deployment has succeeded."""
    version = (await kit.run(job)).version
    state = kit.server.context.state
    await kit.until("its allocations", lambda: {each.job_version for each in kit.live("web")} == {version})
    for alloc in kit.live("web"):
        await kit.report(node, alloc, ClientStatus.RUNNING, healthy=True)
    await kit.until("success", lambda: state.job_version("default", "web", version).stable)


async def test_a_job_that_fits_nowhere_is_blocked_and_keeps_its_status(kit):
    await kit.node()
    await kit.run_and_settle(make_job(count=3, task=HUGE))
    assert await health(kit) == "blocked" and (await kit.why("web")).status == "running"


async def test_from_the_placement_to_the_stop(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job())
    assert await health(kit) == "pending"
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING)
    assert await health(kit) == "deploying"
    await deployed(kit, node, make_job())
    assert await health(kit) == "healthy"
    await kit.report(node, kit.live("web")[0], ClientStatus.FAILED)
    assert await health(kit) == "failed"
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    assert await health(kit) == "stopped"


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        (make_job(count=0), "idle"),
        (make_job(type=JobType.BATCH, parameterized_job=ParameterizedConfig()), "idle"),
        (make_job(type=JobType.SYSTEM), "pending"),
        (make_job(type=JobType.BATCH), "blocked"),
    ],
)
async def test_no_job_is_healthy_without_a_node(kit, job, expected):
    if eval_id := (await kit.run(job)).eval_id:
        await kit.settled(eval_id)
    assert await health(kit) == expected


@pytest.mark.parametrize(("inputs", "expected"), [((), "degraded"), (("a", "b"), "healthy")])
async def test_inputs_wait_for_their_turn_without_degrading_their_job(kit, inputs, expected):
    node = await kit.node(attributes={ATTRIBUTE: str(LEVEL)})
    memory_mb = node.node_resources.memory_mb * 2 // 3
    task = {"resources": Resources(cpu=100, memory_mb=memory_mb)}
    await kit.run_and_settle(make_job(type=JobType.BATCH, count=2, group={"inputs": inputs}, task=task))
    [placed] = kit.live("web")
    await kit.report(node, placed, ClientStatus.RUNNING)
    assert await health(kit) == expected


async def test_a_group_that_does_not_fit_degrades_its_job_until_it_is_removed(kit):
    node = await kit.node()
    job = make_job(group={"update": UpdateStrategy(max_parallel=0)})
    big = replace(make_job(task=HUGE).task_groups[0], name="big")
    await kit.run_and_settle(replace(job, task_groups=(*job.task_groups, big)))
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING)
    assert await health(kit) == "degraded"
    await kit.run_and_settle(job)
    assert await health(kit) == "healthy"


async def test_the_counters_of_a_large_job_do_not_hide_a_dead_engine(kit):
    node = await kit.node()
    job = make_job(count=101, task={"resources": Resources(cpu=1, memory_mb=10)})
    await kit.run_and_settle(job)
    assert await health(kit) == "pending"
    await deployed(kit, node, job)
    for is_healthy, expected in (True, "healthy"), (False, "unhealthy"), (True, "healthy"):
        drivers = dict.fromkeys(node.drivers, DriverInfo(detected=True, healthy=is_healthy))
        await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(node, drivers=drivers)))
        assert await health(kit) == expected


@pytest.mark.parametrize("type_", [JobType.BATCH, JobType.SYSBATCH])
async def test_an_earlier_success_does_not_make_up_for_a_failure(kit, type_):
    node = await kit.node()
    group = {"reschedule_policy": NEVER} if type_ is JobType.BATCH else {}
    for status in ClientStatus.COMPLETE, ClientStatus.FAILED, ClientStatus.COMPLETE:
        await kit.run_and_settle(make_job(type=type_, group=group, task={"env": {"V": status.value}}))
        await kit.report(node, *kit.live("web"), status)
        await kit.until("its end", lambda: kit.server.context.state.job("default", "web").status == "dead")
        assert await health(kit) == status


@pytest.mark.parametrize("is_its_own", [True, False])
async def test_an_instance_whose_address_the_node_has_lost_is_not_available(kit, is_its_own):
    node = await kit.node()
    await deployed(kit, node, make_job(group={"networks": (Network(dynamic_ports=(Port(label="http"),)),)}))
    [port] = kit.live("web")[0].allocated_resources.shared.ports
    attributes = node.attributes | {
        "unique.network.lost-addresses": port.host_ip if is_its_own else "192.0.2.1"
    }
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(node, attributes=attributes)))
    assert await health(kit) == ("unhealthy" if is_its_own else "healthy")


@pytest.mark.parametrize(("mode", "expected"), [("bridge", "degraded"), ("host", "healthy")])
async def test_mapped_ports_on_a_node_that_forwards_nothing(kit, mode, expected):
    node = make_node("n")
    resources = replace(
        node.node_resources,
        networks=(
            *node.node_resources.networks,
            NodeNetwork(device="encamp", ip="172.26.64.1", mode="bridge"),
        ),
    )
    attributes = node.attributes | {"unique.network.bridge-blocked": "IP forwarding is off"}
    node = replace(node, node_resources=resources, attributes=attributes)
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    network = Network(mode=mode, dynamic_ports=(Port(label="http"),))
    await deployed(kit, node, make_job(group={"networks": (network,)}))
    assert await health(kit) == expected
    assert ("IP forwarding is off" in (await kit.why("web")).headline) == (expected == "degraded")


@pytest.mark.parametrize(("network_mode", "expected"), [("", "degraded"), ("host", "healthy")])
async def test_ports_in_a_network_of_docker_that_is_cut_off(kit, network_mode, expected):
    node = make_node("n")
    attributes = node.attributes | {"unique.network.engine-blocked": "its rules were removed"}
    node = replace(node, attributes=attributes, drivers={"docker": DriverInfo(detected=True, healthy=True)})
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    task = {"driver": "docker", "config": {"image": "web", "network_mode": network_mode}}
    network = Network(dynamic_ports=(Port(label="http"),))
    await deployed(kit, node, make_job(group={"networks": (network,)}, task=task))
    assert await health(kit) == expected
    assert ("its rules were removed" in (await kit.why("web")).headline) == (expected == "degraded")


async def test_an_allocation_whose_network_cannot_be_repaired_is_not_available(kit):
    node, job = await kit.node(), make_job(count=2)
    await deployed(kit, node, job)
    cut_off = {
        "unique.network.cut-off": kit.live("web")[0].id,
        "unique.network.cut-off-cause": "its interface is missing",
    }
    node = replace(node, attributes=node.attributes | cut_off)
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    assert await health(kit) == "degraded"
    assert "its interface is missing" in str((await kit.why("web")).groups)


async def test_a_paused_container_is_not_available(kit):
    node, job = await kit.node(), make_job(count=2)
    await deployed(kit, node, job)
    paused = {f"unique.driver.{job.task_groups[0].tasks[0].driver}.paused": kit.live("web")[0].id}
    await kit.call(
        api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(node, attributes=node.attributes | paused))
    )
    assert await health(kit) == "degraded"
    assert "is paused" in (await kit.why("web")).groups[0].lines[0]


@pytest.mark.parametrize(
    ("how", "is_offered", "expected"),
    [("unreachable", True, "degraded"), ("empty", False, "degraded"), ("empty", True, "healthy")],
)
async def test_failing_connections_count_unless_the_job_of_the_upstream_explains_them(
    kit, how, is_offered, expected
):
    node = await kit.node(
        attributes={"encamp.feature_level": "6", "kernel.name": "linux", "network.bridge": "10.0.0.0/24"},
        node_resources=replace(
            make_node("n").node_resources,
            networks=(
                NodeNetwork(device="eth0", ip="10.0.0.1"),
                NodeNetwork(device="br0", ip="", mode="bridge"),
            ),
        ),
    )
    proxy = SidecarProxy(upstreams=(Upstream(destination_name="db", local_bind_port=5432),))
    services = [
        Service(name="web", port_label="80", connect=Connect(sidecar_service=SidecarService(proxy=proxy)))
    ]
    if is_offered:
        services.append(Service(name="db", port_label="81"))
    await deployed(
        kit, node, make_job(group={"networks": (Network(mode="bridge"),), "services": tuple(services)})
    )
    failing = {"unique.mesh.failing": f"{kit.live('web')[0].id}:5432:{how}"}
    await kit.call(
        api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(node, attributes=node.attributes | failing))
    )
    assert await health(kit) == expected


def restarting(now_ns):
    events = (
        task_events.received(now_ns),
        task_events.started(now_ns),
        task_events.restarting(now_ns, 0, "x"),
    )
    return TaskState(restarts=1, last_restart_ns=now_ns, started_at_ns=now_ns, events=events)


def test_the_shortest_restart_is_found_in_packed_states():
    assert mentions_restart(pack_states({"t": restarting(EPOCH_NS)}))


async def test_a_crash_loop_is_seen_also_after_a_snapshot_and_ends_by_itself(kit):
    node = await kit.node()
    await deployed(kit, node, make_job())
    [alloc], state = kit.live("web"), kit.server.context.state
    crashed = restarting(time_ns())
    await kit.report(node, alloc, ClientStatus.RUNNING, state=crashed)
    assert await health(kit) == "restarting"
    later_ns = state.time_ns + 3600 * NS_PER_S
    assert State.restore(state.snapshot().pieces()).restarting(("default", "web"), later_ns) == [alloc.id]
    await kit.report(node, alloc, ClientStatus.RUNNING, state=replace(crashed, state=TaskStateName.RUNNING))
    assert await health(kit) == "restarting" and not state.restarting(("default", "web"), later_ns)


@pytest.mark.parametrize(
    ("story", "expected"),
    [("re", "healthy"), ("ce", "restarting"), ("ree", "restarting"), ("ere", "healthy")],
)
async def test_a_requested_restart_is_no_crash_loop(kit, story, expected):
    """r: a user asks for a restart; c: a check does; e: the task ends, and starts again."""
    node, now_ns = await kit.node(), time_ns()
    await deployed(kit, node, make_job())
    events = [task_events.started(now_ns)]
    for now_ns, step in enumerate(story, events[0].time_ns + 1):
        ended = TaskEvent(type=EventType.TERMINATED, time_ns=now_ns)
        events += {
            "r": [task_events.restart_requested(now_ns, "x")],
            "c": [task_events.restart_signaled(now_ns, "x")],
            "e": [ended, task_events.restarting(now_ns, 0, "x"), task_events.started(now_ns)],
        }[step]
    state = replace(restarting(now_ns), state=TaskStateName.RUNNING, events=tuple(events))
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING, state=state)
    assert await health(kit) == expected


async def test_failing_checks_count(kit):
    node = await kit.node(attributes={"encamp.feature_level": "6", "kernel.name": "linux"})
    check = Check(name="c", type="tcp", interval_ns=NS_PER_S, timeout_ns=NS_PER_S)
    checked = {
        "networks": (Network(dynamic_ports=(Port(label="http"),)),),
        "services": (Service(name="web", port_label="http", checks=(check,)),),
        "update": UpdateStrategy(health_check="task_states"),
    }
    await deployed(kit, node, make_job(count=2, group=checked))

    async def report(alloc, status):
        facts = {"namespace": "default", "job_id": "web", "alloc_id": alloc.id, "node_id": node.id}
        services = (ServiceInstance(id=alloc.id, service_name="web", status=status, **facts),)
        update = ClientUpdate(alloc_id=alloc.id, client_status=ClientStatus.RUNNING, services=services)
        await kit.server.propose(AllocClientUpdate(time_ns=1, node_id=node.id, updates=(update,)))

    for alloc in kit.live("web"):
        await report(alloc, Health.PASSING)
    for status, expected in (
        (Health.FAILING, ["degraded", "unhealthy"]),
        (Health.PASSING, ["degraded", "healthy"]),
    ):
        for alloc, word in zip(kit.live("web"), expected, strict=True):
            await report(alloc, status)
            assert await health(kit) == word
    # a deployment that waits for its promotion must not hide an outage
    await kit.run_and_settle(
        make_job(count=2, group=checked | {"update": UpdateStrategy(canary=1)}, task={"env": {"V": "2"}})
    )
    for alloc in kit.live("web"):
        await report(alloc, Health.FAILING)
    assert kit.server.context.state.active_deployments() and await health(kit) == "unhealthy"


async def test_a_failed_first_deployment_is_reported_although_its_tasks_run(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job(group={"reschedule_policy": NEVER}))
    late = task_events.unhealthy(
        1, "Not healthy within healthy_deadline: 't' is starting: Missing: variable a/b"
    )
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING, healthy=False, event=late)
    await kit.until("the failure", lambda: not kit.server.context.state.active_deployments())
    answer = await kit.why("web")
    assert not answer.ok and answer.headline.startswith("the deployment of version 0 failed. Cause: ")
    assert "Missing: variable a/b" in answer.headline and await health(kit) == "degraded"


async def test_a_revert_is_reported_with_its_cause_until_the_next_version(kit):
    node, state = await kit.node(), kit.server.context.state
    group = {"update": UpdateStrategy(canary=1, auto_revert=True), "reschedule_policy": NEVER}
    await deployed(kit, node, make_job(group=group))
    await kit.run_and_settle(make_job(group=group, task={"env": {"RELEASE": "sick"}}))
    [canary] = [each for each in kit.live("web") if each.job_version == 1]
    broken = TaskEvent(
        type=EventType.SETUP_FAILURE, time_ns=1, display_message="a:1:4: no key\n  {{ x }}\n     ^"
    )
    await kit.report(node, canary, ClientStatus.FAILED, healthy=False, event=broken)
    await kit.until("the revert", lambda: [each.job_version for each in kit.live("web")] == [2])
    await kit.report(node, kit.live("web")[0], ClientStatus.RUNNING, healthy=True)
    await kit.until("its deployment", lambda: not state.active_deployments())
    headline = (await kit.why("web")).headline
    assert headline.startswith("the deployment of version 1 failed, and the job was reverted to version 0")
    assert "task 't': a:1:4: no key)" in headline and await health(kit) == "reverted"
    assert (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).health_description == headline
    await deployed(kit, node, make_job(group=group, priority=60))
    assert await health(kit) == "healthy"


async def test_the_place_of_an_error_keeps_its_lines_in_job_why(kit):
    node = await kit.node()
    await kit.run_and_settle(make_job())
    broken = TaskEvent(
        type=EventType.SETUP_FAILURE, time_ns=1, display_message="a:1:4: no key\n  {{ x }}\n     ^"
    )
    await kit.report(node, kit.live("web")[0], ClientStatus.PENDING, event=broken)
    first, *source = (await kit.why("web")).groups[0].lines[:3]
    assert first.endswith("Setup Failure: a:1:4: no key") and source == ["  {{ x }}", "     ^"]


async def test_the_source_outlives_scaling_and_a_stop(kit):
    async def source():
        return (await kit.call(api.JOB_SOURCE, api.JobSourceRequest(id="web"))).submission

    job, text = make_job(count=2, type=JobType.BATCH), JobSource(source="job {}", variables={"a": "b"})
    await kit.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job, submission=text))
    # more often than versions are kept
    for count in (*range(3, 12), 2, 5):
        await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=count))
        assert await source() == replace(text, written_counts={"g": 2} if count != 2 else {})
    changed = api.JobRegisterRequest(job=replace(job, priority=60), submission=text, preserve_counts=True)
    await kit.call(api.JOB_REGISTER, changed)
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    assert await source() == replace(text, written_counts={"g": 2})


@pytest.mark.parametrize("method", [api.JOB_LIST, api.ALLOC_LIST, api.EVAL_LIST, api.DEPLOYMENT_LIST])
async def test_a_list_of_a_misspelt_namespace_is_an_error(kit, method):
    with pytest.raises(NotFound, match="there is no namespace 'prdo'; there are: default"):
        await kit.call(method, method.request(namespace="prdo"))
    await kit.call(method, method.request(namespace="*"))


@pytest.mark.parametrize("reader", ["list", "whole list", "metrics"])
async def test_assessing_many_jobs_does_not_block_the_server(kit, monkeypatch, reader):
    for number in range(5):
        await kit.run_and_settle(make_job(f"job-{number}"))
    turns = []

    def slow_assess(*arguments, **options):
        turns.append("job")
        asyncio.get_running_loop().call_soon(turns.append, "other work")
        return assess(*arguments, **options)

    monkeypatch.setattr("daemon.health.index.assess", slow_assess)
    monkeypatch.setattr("daemon.aio.time_slice._SLICE_S", -1)
    if reader == "metrics":
        await of_server(kit.server, jobs_max=10)
    else:
        await kit.call(api.JOB_LIST, api.JobListRequest(whole=reader == "whole list"))
    assert turns == ["job", "other work"] * 5
