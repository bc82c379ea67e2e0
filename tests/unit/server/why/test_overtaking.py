"""`job why` names the work that gets the room for which a job waits."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import VolumeRequest
from daemon.model.node import DeviceInstance, HostVolume, NodeDevice
from daemon.model.policies import Constraint, ParameterizedConfig
from daemon.model.resources import DeviceRequest, Resources
from daemon.model.scheduling.scheduler_config import PreemptionConfig, SchedulerConfig
from daemon.model.scopes import Namespace
from tests.support.aclkit import ask, token_for
from tests.support.serverkit import make_job, make_node

#: what takes `halves` of a node's resource.
ASKS = {
    "devices": lambda halves: Resources(memory_mb=64, devices=(DeviceRequest(name="gpu", count=halves),)),
    "memory": lambda halves: Resources(memory_mb=1900 * halves),
    "cpu": lambda halves: Resources(memory_mb=64, cpu=1900 * halves),
    "cores": lambda halves: Resources(memory_mb=64, cpu=0, cores=halves),
}


def gpus(*health):
    instances = tuple(DeviceInstance(id=str(at), healthy=is_healthy) for at, is_healthy in enumerate(health))
    return (NodeDevice(vendor="fake", type="gpu", name="f1", instances=instances),)


async def add_node(kit, name="n1", devices=None, **changes):
    devices = gpus(True, True) if devices is None else devices
    resources = replace(make_node().node_resources, devices=devices)
    return await kit.node(name, node_resources=resources, **changes)


def batch(job_id, priority, resources, **changes):
    fields = {"type": JobType.BATCH, "priority": priority, "task": {"resources": resources}}
    return make_job(job_id, **fields | changes)


def on(node_name):
    return (Constraint(l_target="${node.unique.name}", r_target=node_name),)


async def end_one(kit, job):
    """One allocation of the job completes, and its next one gets the room."""

    def allocs():
        return list(kit.server.context.state.allocs_by_job(*job.key))

    before = allocs()
    running = next(alloc for alloc in before if not alloc.terminal)
    await kit.report(kit.nodes[running.node_id], running, ClientStatus.COMPLETE)
    await kit.until("the next placement", lambda: len(allocs()) > len(before))


async def said(kit, job_id="big"):
    return "\n".join(line for group in (await kit.why(job_id)).groups for line in group.lines)


@pytest.mark.parametrize("resource", ASKS)
@pytest.mark.parametrize("priority", [10, 90])
async def test_it_names_the_job_that_has_got_the_freed_room(kit, resource, priority):
    await add_node(kit)
    stream = batch("stream", priority, ASKS[resource](1), count=9)
    await kit.run_and_settle(stream)
    await kit.run_and_settle(batch("big", 90, ASKS[resource](2)))
    assert "exhausted" in await said(kit) and "stream" not in await said(kit)
    for _ in range(2):
        await end_one(kit, stream)
        text = await said(kit)
        assert f'went to job "stream" (priority {priority})\n' in text and "reserves no room" in text
        assert "`encamp operator scheduler set-config -preempt-batch-scheduler=true`" in text
        assert "at least 10 below this job's 90" in text


@pytest.mark.parametrize("type_", [JobType.BATCH, JobType.SERVICE, JobType.SYSTEM, JobType.SYSBATCH])
async def test_with_preemption_on_it_names_the_gap_that_is_missing(kit, type_):
    preemption = PreemptionConfig(**{f"{type_.value}_scheduler_enabled": True})
    config = SchedulerConfig(preemption_config=preemption)
    await kit.call(api.SCHEDULER_SET_CONFIG, api.SCHEDULER_SET_CONFIG.request(scheduler_config=config))
    await add_node(kit)
    stream = batch("stream", 85, ASKS["memory"](1), count=9)
    await kit.run_and_settle(stream)
    await kit.run_and_settle(batch("big", 90, ASKS["memory"](2), type=type_))
    await end_one(kit, stream)
    text = await said(kit)
    assert f"preemption is on for {type_.value} jobs" in text and "set-config" not in text


@pytest.mark.parametrize("node_count", [1, 40])
async def test_it_names_no_job_that_takes_nothing_from_it(kit, node_count):
    for number in range(node_count):
        await add_node(kit, f"n{number + 1}")
    await add_node(kit, "n99", devices=())
    await kit.run_and_settle(batch("holder", 10, ASKS["devices"](1), type=JobType.SYSBATCH))
    await kit.run_and_settle(batch("big", 90, ASKS["devices"](2)))
    await kit.run_and_settle(batch("elsewhere", 10, Resources(), constraints=on("n99")))
    await kit.run_and_settle(batch("without-gpu", 10, Resources(), constraints=on("n1")))
    await kit.run_and_settle(batch("urgent", 91, ASKS["devices"](1)))
    assert kit.live("urgent") and "overtaken" not in await said(kit)
    await kit.purge("urgent")
    await kit.run_and_settle(batch("small", 20, ASKS["devices"](1)))
    assert 'went to job "small" (priority 20)\n' in await said(kit)


@pytest.mark.parametrize("reason", ["constraint", "volume", "size"])
async def test_room_on_a_node_that_could_never_take_the_group_does_not_count(kit, reason):
    await add_node(kit, host_volumes={"data": HostVolume(name="data", path="/data")})
    memory_mb = 1000 if reason == "size" else 4096
    await kit.node("n2", node_resources=replace(make_node().node_resources, memory_mb=memory_mb))
    await kit.run_and_settle(batch("holder", 10, ASKS["memory"](1), constraints=on("n1")))
    limits = {
        "constraint": {"constraints": on("n1")},
        "volume": {"group": {"volumes": {"data": VolumeRequest(name="data", type="host", source="data")}}},
        "size": {},
    }
    await kit.run_and_settle(batch("big", 90, ASKS["memory"](2), **limits[reason]))
    await kit.run_and_settle(batch("elsewhere", 10, Resources(), constraints=on("n2")))
    await kit.run_and_settle(batch("small", 10, Resources(), constraints=on("n1")))
    assert 'went to job "small" (priority 10)\n' in await said(kit)


async def test_launches_count_as_their_parent_on_both_sides(kit):
    async def dispatch(job_id):
        await kit.settled((await kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id=job_id))).eval_id)

    await add_node(kit)
    await kit.run_and_settle(batch("holder", 10, ASKS["memory"](1)))
    await kit.run(batch("big", 90, ASKS["memory"](2), parameterized_job=ParameterizedConfig()))
    await kit.run(batch("fan", 10, Resources(), parameterized_job=ParameterizedConfig()))
    for job_id in ("big", "fan", "fan"):
        await dispatch(job_id)
    assert 'went to job "fan" (priority 10)\n' in await said(kit)


async def test_it_names_only_jobs_that_the_caller_may_read(guarded):
    await guarded.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="secret")))
    await add_node(guarded)
    stream = batch("stream", 17, ASKS["devices"](1), count=9, namespace="secret")
    await guarded.run_and_settle(stream)
    await guarded.run_and_settle(batch("big", 90, ASKS["devices"](2)))
    await end_one(guarded, stream)
    assert 'job "stream@secret" (priority 17)' in await said(guarded)
    token = await token_for(guarded, "own", 'namespace "default" { policy = "read" }')
    [group] = (await ask(guarded, api.JOB_WHY, token, id="big")).groups
    text = "\n".join(group.lines)
    assert "went to a job of another namespace\n" in text
    assert not any(word in text for word in ("stream", "secret", "17"))


@pytest.mark.parametrize(
    ("devices", "is_repairable"),
    [((), False), (gpus(True), False), (gpus(False), False), (gpus(True, False), True)],
)
async def test_only_unhealthy_devices_are_to_be_repaired(kit, devices, is_repairable):
    await add_node(kit, "n1", devices=())
    await add_node(kit, "n2", devices=devices)
    await kit.run_and_settle(batch("big", 90, ASKS["devices"](2)))
    text = await said(kit)
    assert "add a node with the devices" in text
    assert text.count("repair") == text.count('repair the unhealthy devices of node "n2"') == is_repairable
