"""What a team in a restricted namespace cannot take from the others, and what a stored job keeps."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput
from daemon.model.networking.service import Service
from daemon.model.node import DriverInfo
from daemon.model.policies import ParameterizedConfig
from daemon.model.resources import DeviceRequest, Network, Resources
from daemon.model.scheduling.quota import QuotaLimit, QuotaResources, QuotaSpec
from daemon.model.scopes import Namespace
from daemon.rpc.dispatch import handles
from daemon.server.config import ServerConfig
from daemon.state.commands import JobRegister
from tests.support.aclkit import add_node
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None, server=ServerSettings(job_max_priority=90))).start()
    await restrict(kit)
    yield kit
    await kit.close()


async def do(kit, operation, **fields):
    return await kit.call(operation, operation.request(**{"namespace": "red", **fields}))


async def restrict(kit, restricted=True, **fields):
    return await do(kit, api.NAMESPACE_PUT, spec=Namespace(name="red", restricted=restricted, **fields))


def red(**fields):
    return make_job(namespace="red", **fields)


async def reported_as_exempt(kit):
    server_id = (await kit.call(api.SERVER_MEMBERS, api.Query())).server_id
    return (await kit.call(api.SERVER_DIAGNOSE, api.IdQuery(id=server_id))).exempt_jobs


def stored(kit):
    return kit.server.context.state.job("red", "web")


@pytest.mark.parametrize("config", [{}, {"network_mode": "bridge"}])
async def test_a_container_gets_a_network_of_its_own_in_place_of_the_engines(kit, config):
    await kit.run(red(task={"driver": "docker", "config": {"image": "app:1", **config}}))
    [group] = stored(kit).task_groups
    assert (group.networks[0].mode, group.tasks[0].config) == ("bridge", {"image": "app:1"})
    with pytest.raises(InvalidInput, match="set hostname and dns in the network block"):
        await kit.run(red(task={"driver": "docker", "config": {"image": "app:1", "hostname": "a", **config}}))


async def test_a_job_is_checked_after_its_resources_are_preserved(kit):
    await restrict(kit, restricted=False)
    await kit.run(red(task={"resources": Resources(devices=(DeviceRequest(name="gpu"),))}))
    await restrict(kit)
    with pytest.raises(InvalidInput, match="devices are not allowed"):
        await do(kit, api.JOB_REGISTER, job=red(count=2), preserve_resources=True)


async def test_devices_and_plugin_drivers_are_accepted_while_they_are_allowed(kit):
    task = {"driver": "vm", "resources": Resources(devices=(DeviceRequest(name="nvidia/gpu"),))}
    job = red(group={"networks": (Network(mode="none"),)}, task=task)
    with pytest.raises(InvalidInput, match=r"allowed_plugin_drivers.*allowed_devices"):
        await kit.run(job)
    await restrict(kit, allowed_devices=("gpu",), allowed_plugin_drivers=("vm",))
    await kit.run(job)
    [warning] = (await restrict(kit, allowed_plugin_drivers=("vm",))).warnings
    assert "keeps running" in warning and "allowed_devices" in warning
    with pytest.raises(InvalidInput, match="allowed_devices"):
        await do(kit, api.JOB_SCALE, job_id="web", count=2)


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"allowed_plugin_drivers": ("vm", "raw_exec")}, "without any sandbox"),
        ({"allowed_plugin_drivers": ("docker",)}, "is built in"),
        ({"allowed_plugin_drivers": ("*",)}, "not the name of a driver"),
        *(({"allowed_devices": (name,)}, "not the name of a device") for name in ("", "*", "a/", "a/b/c/d")),
    ],
)
async def test_a_namespace_cannot_allow(kit, settings, reason):
    with pytest.raises(InvalidInput, match=reason):
        await restrict(kit, **settings)


async def test_allowed_devices_without_a_restriction_get_a_warning(kit):
    [warning] = (await restrict(kit, restricted=False, allowed_devices=("gpu",))).warnings
    assert "limit nothing" in warning


async def test_a_client_that_knows_only_nomad_keeps_what_is_allowed(kit):
    http = HttpKit(kit)
    allowed = {"AllowedDevices": ["gpu"], "AllowedPluginDrivers": ["vm"]}
    await http.put("/v1/namespace/red", {"Restricted": True, **allowed})
    await http.put("/v1/namespace/red", {"Description": "changed"})
    assert (await http.get("/v1/namespace/red")).items() >= allowed.items()
    await http.put("/v1/namespace/red", {"Restricted": True})
    assert not (await http.get("/v1/namespace/red"))["AllowedDevices"]


async def test_a_job_is_checked_after_its_counts_are_preserved(kit):
    await kit.run(red(count=50_000))
    [group] = red().task_groups
    job = replace(red(), task_groups=(group, replace(group, name="more")))
    with pytest.raises(InvalidInput, match="counts of all groups exceed"):
        await do(kit, api.JOB_REGISTER, job=job, preserve_counts=True)


async def test_the_mark_follows_the_namespace_whatever_the_submitter_says(kit):
    await kit.run(red(restricted=False))
    assert stored(kit).restricted is True
    await restrict(kit, restricted=False)
    await kit.run(red(restricted=True))
    assert stored(kit).restricted is False
    await restrict(kit)
    await kit.run(red(count=2))
    await do(kit, api.JOB_REVERT, job_id="web", job_version=1)
    assert stored(kit).restricted is True


@pytest.mark.parametrize(
    ("settings", "most"), [({}, 50), ({"max_priority": 70}, 70), ({"restricted": False}, 90)]
)
async def test_every_way_to_set_a_priority_is_limited(kit, settings, most):
    await restrict(kit, **settings)
    job = red(type=JobType.BATCH, parameterized_job=ParameterizedConfig())
    for way in (
        lambda priority: kit.run(replace(job, priority=priority)),
        lambda priority: do(kit, api.JOB_REGISTER, job=job, eval_priority=priority),
        lambda priority: do(kit, api.JOB_DISPATCH, job_id="web", priority=priority),
        lambda priority: do(kit, api.JOB_DEREGISTER, id="web", eval_priority=priority),
    ):
        with pytest.raises(InvalidInput, match=str(most)):
            await way(most + 1)
        await way(most)


@pytest.mark.parametrize(
    ("victim", "priority", "is_evicted"), [("default", 50, False), ("red", 50, True), ("default", 51, True)]
)
async def test_it_preempts_other_namespaces_only_with_a_raised_priority(kit, victim, priority, is_evicted):
    await restrict(kit, max_priority=60)
    await add_node(kit)
    large = {"resources": Resources(cpu=100, memory_mb=3000)}
    await kit.run_and_settle(make_job("low", namespace=victim, priority=10, task=large))
    await kit.run_and_settle(red(type=JobType.SYSTEM, priority=priority, task=large))
    [alloc] = kit.server.context.state.allocs_by_job(victim, "low")
    assert alloc.terminal == is_evicted


@pytest.mark.parametrize("most", [-1, 101])
async def test_memory_max_does_not_escape_a_quota_of_memory(kit, most):
    limit = QuotaLimit(region="global", region_limit=QuotaResources(memory_mb=100))
    await do(kit, api.QUOTA_PUT, quota=QuotaSpec(name="q", limits=(limit,)))
    await restrict(kit, quota="q")
    await kit.run(red(task={"resources": Resources(memory_mb=10, memory_max_mb=100)}))
    job = red(task={"resources": Resources(memory_mb=10, memory_max_mb=most)})
    with pytest.raises(InvalidInput, match="exceeds the 100 MB"):
        await kit.run(job)
    await restrict(kit, restricted=False, quota="q")
    assert "exceeds the 100 MB" in (await kit.run(job)).warnings[0]


async def test_a_bind_of_its_own_files_runs_only_in_a_version_that_is_confined(kit):
    drivers = {"docker": DriverInfo(detected=True, healthy=True)}
    await kit.node(drivers=drivers)
    mount = {"type": "bind", "source": "local/nginx.conf", "target": "/etc/nginx.conf"}
    job = red(
        count=4,
        task={"driver": "docker", "config": {"image": "nginx", "mount": [mount], "network_mode": "none"}},
    )
    await kit.run_and_settle(job)
    assert len(list(kit.server.context.state.allocs_by_job("red", "web"))) == 4

    await restrict(kit, restricted=False)
    await kit.run(job)
    await restrict(kit)
    with pytest.raises(InvalidInput, match="submitted after the restriction"):
        await do(kit, api.JOB_SCALE, job_id="web", count=5)


async def test_a_job_of_an_earlier_version_keeps_its_limits_until_it_changes(kit):
    class Agent:
        @handles(api.AGENT_DIAGNOSE)
        async def diagnose(self, request, call):
            return api.Diagnosis()

    kit.dispatcher.add(Agent())
    job = red(priority=80, group={"services": (Service(name="db", address="db.example"),)})
    await restrict(kit, restricted=False)
    await kit.run(job)
    accepted = stored(kit)
    await restrict(kit)
    with pytest.raises(InvalidInput, match="not scaled up"):
        await do(kit, api.JOB_SCALE, job_id="web", count=2)

    await do(kit, api.JOB_DEREGISTER, id="web", purge=True)
    await kit.server.propose(
        JobRegister(time_ns=accepted.submit_time_ns, job=replace(accepted, restricted=None))
    )
    version = stored(kit).version
    assert (await kit.run(job)).version == version
    assert not (await restrict(kit)).warnings
    assert await reported_as_exempt(kit) == ("web@red",)
    await do(kit, api.JOB_SCALE, job_id="web", count=2)
    await do(kit, api.JOB_DEREGISTER, id="web")
    await do(kit, api.JOB_REVERT, job_id="web", job_version=stored(kit).version)
    with pytest.raises(InvalidInput, match="at most 50.*only its own allocation"):
        await kit.run(replace(job, meta={"new": "version"}))
    await kit.run(red())
    assert await reported_as_exempt(kit) == ()
