"""Rehearsals on a whole server, with nodes that the test plays."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.alloc import AllocHealth
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import COMPOSE_META, Action, VolumeRequest
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.monitoring.condition import Cause, Condition, Phase, Trial
from daemon.model.networking.route import Route
from daemon.model.networking.service import Service
from daemon.model.node import DriverInfo, HostVolume, NodeNetwork
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.rehearsal import REHEARSALS_KEPT, Result, Stage
from daemon.model.resources import DeviceRequest, Network, Port, Resources
from daemon.model.runs.one_off import Schedule
from daemon.model.scheduling.scheduler_config import PreemptionConfig, SchedulerConfig
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import Step
from daemon.model.template import Template
from daemon.server.controllers.rehearsals.obstacles import obstacles
from daemon.server.controllers.rehearsals.plan import Wish, plan_rehearsal
from daemon.state.commands import BackupRepositoryUpdate
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.serverkit import Kit, cancelled, make_job, make_node
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, Site

SNAPSHOT = "0123abcd"
READY = Condition(phase=Phase.READY, since_ns=1)
BRIDGED = (Network(mode="bridge"),)


def shop(config=None, task=None, group=None, **changes):
    task = {"driver": "docker", "config": {"image": "app"} | (config or {})} | (task or {})
    group = {"volumes": {"pg": VolumeRequest(name="pg", source="pg")}, "networks": BRIDGED} | (group or {})
    return make_job("shop", task=task, group=group, **changes)


class Theatre(Site):
    async def open(self):
        resources = make_node().node_resources
        networks = (*resources.networks, NodeNetwork(device="encamp", ip="172.26.64.1", mode="bridge"))
        self.nodes["a"] = await self.kit.node(
            "a",
            attributes=ATTRIBUTES | {ATTRIBUTE: str(LEVEL)},
            drivers={"docker": DriverInfo(detected=True, healthy=True)},
            node_resources=replace(resources, networks=networks),
            host_volumes={"static": HostVolume(name="static", path="/static")},
        )
        await self.call(api.TARGET_PUT, target=BackupTarget(name="offsite", repository="/backups"))

    async def deploy(self, job=None, size_bytes=100, **policy):
        await self.volume(backup=BackupPolicy(target="offsite", **policy))
        await self.back_up(size_bytes)
        await self.kit.run_and_settle(job or shop())

    async def back_up(self, size_bytes):
        [key] = [row.key for row in self.state.volumes.repositories.values() if row.volume_name == "pg"]
        self.listing = (Snapshot(id=SNAPSHOT, time_ns=5, size_bytes=size_bytes, files=1),)
        await self.kit.server.context.propose(
            BackupRepositoryUpdate(time_ns=1, key=key, details=self.listing)
        )

    @property
    def history(self):
        row = self.state.table("rehearsals").get(("default", "shop"))
        return row.rehearsals if row else ()

    @property
    def copy(self):
        return self.state.job("default", self.history[0].copy_id)

    async def play(self, until=Stage.DONE, condition=READY, is_healthy=True, error=""):
        """Do what the node would."""
        for _ in range(200):
            await self.settle()
            if self.history and self.history[0].stage is until:
                return self.history[0]
            for record in self.state.volumes.all():
                if record.step_to_perform:
                    listings = {record.storage_id: self.listing} if record.step is Step.LIST else {}
                    await self.report(record, listings=listings, error=error)
            for alloc in self.kit.live(self.history[0].copy_id) if self.history else ():
                update = replace(
                    alloc,
                    client_status=ClientStatus.RUNNING,
                    condition=condition,
                    deployment_status=AllocHealth(healthy=is_healthy),
                )
                await self.as_node(alloc.node_id, api.NODE_UPDATE_ALLOC, updates=(update,))
        raise AssertionError(f"it is stuck: {self.history[:1]}")

    async def rehearse(self, **fields):
        await self.call(api.REHEARSE, job_id="shop", **fields)

    def inventory(self):
        tables = ("jobs", "volumes", "bindings", "encrypted_values", "failures")
        return {
            name: sorted(map(self.state.table(name).key_of, self.state.table(name).values()))
            for name in tables
        }

    async def alerts(self):
        return [alert.id for alert in (await self.call(api.ALERT_LIST)).alerts if "shop" in alert.id]


@pytest.fixture
async def theatre(kit):
    theatre = Theatre(kit)
    await theatre.open()
    beats = asyncio.create_task(theatre.beat())
    yield theatre
    await cancelled(beats)


def with_secret(value):
    file = Template(destination="secrets/0-secret", encrypted=True, secret="key")
    job = shop(task={"encrypted_env": ("A",), "templates": (file,)}, meta={COMPOSE_META: "3"})
    tasks = (TaskValues(group="g", task="t", values={"A": value}),)
    return replace(job, enclosure=Enclosure(tasks=tasks, secrets={"key": value.encode()}))


@pytest.mark.parametrize(("upgrade", "value"), [(None, "real"), (with_secret("new"), "new")])
async def test_a_copy_gets_its_values_passes_and_leaves_nothing(theatre, kit, upgrade, value):
    await theatre.deploy(with_secret("real"))
    before = (
        theatre.inventory(),
        theatre.state.job("default", "shop").version,
        theatre.state.volumes.bindings("default", "shop"),
    )
    await theatre.rehearse(upgrade=upgrade)
    with pytest.raises(Conflict, match="already"):
        await theatre.rehearse()
    await kit.call(api.SYSTEM_GC, api.SYSTEM_GC.request())
    await theatre.play(Stage.SETTLING)
    [alloc] = kit.live(theatre.copy.id)
    answer = await theatre.as_node(alloc.node_id, api.NODE_ENCRYPTED_ENV, alloc_id=alloc.id, task="t")
    assert (answer.values, list(answer.files.values())) == ({"A": value}, [value.encode()])
    rehearsal = await theatre.play()
    assert (rehearsal.result, rehearsal.volumes[0].snapshot) == (Result.PASSED, SNAPSHOT)
    assert before == (
        theatre.inventory(),
        theatre.state.job("default", "shop").version,
        theatre.state.volumes.bindings("default", "shop"),
    )


async def test_a_copy_has_nothing_by_which_others_would_find_it(theatre):
    network = Network(mode="bridge", reserved_ports=(Port(label="http", value=80),))
    service = Service(name="web", port_label="http", routes=(Route(host="shop.test"),))
    job = shop({"labels": {"traefik.enable": "true"}}, group={"networks": (network,), "services": (service,)})
    [group] = job.task_groups
    nightly = replace(
        group, name="nightly", count=0, networks=BRIDGED, services=(), schedule=Schedule(cron="@daily")
    )
    await theatre.deploy(replace(job, task_groups=(group, nightly)))
    await theatre.rehearse()
    [group] = theatre.copy.task_groups
    assert not theatre.copy.claims and not group.networks[0].reserved_ports and group.networks[0].is_internal
    assert group.tasks[0].config == {"image": "app", "cap_drop": ["net_raw", "net_admin"]}
    assert group.volumes["pg"].source != "pg"


@pytest.mark.parametrize(
    "config",
    [
        {"network_mode": "host"},
        {"network_mode": "${meta.mode}"},
        {"pid_mode": "host"},
        {"privileged": True},
        {"privileged": "true"},
        {"cap_add": ["CAP_NET_RAW"]},
        {"cap_add": "all"},
        {"security_opt": ["seccomp=unconfined"]},
        {"devices": [{"host_path": "/dev/dri"}]},
        {"volumes": ["/var/run/docker.sock:/docker.sock:ro"]},
        {"volumes": ["//run/../run:/host:ro"]},
        {"volumes": ["/:/host:ro"]},
        {"volumes": ["../../../other:/other:ro"]},
        {"volumes": ["local/${meta.path}:/data"]},
        {"volumes": ["name:/data"], "volume_driver": "nfs"},
        {"mount": {"source": "name", "target": "/data"}},
        {"mounts": [{"type": "bind", "source": "/run", "target": "/run", "readonly": True}]},
        {
            "mount": [
                {"target": "/data", "volume_options": [{"driver_config": [{"options": {"type": "nfs"}}]}]}
            ]
        },
    ],
    ids=str,
)
def test_a_way_out_of_a_container_is_an_obstacle(config):
    assert list(obstacles(shop(config).task_groups[0]))


def test_usual_settings_are_no_obstacle():
    config = {
        "volumes": ["/etc/localtime:/etc/localtime:ro", "local/a:/a"],
        "mount": [{"type": "tmpfs", "target": "/tmp"}, {"target": "/anonymous"}],
        "cap_add": ["CHOWN"],
        "security_opt": ["no-new-privileges:true"],
    }
    assert not list(obstacles(shop(config).task_groups[0]))


@pytest.mark.parametrize(
    ("upgrade", "why"),
    [
        (shop({"volumes": ["/srv/photos:/photos"]}), "/srv/photos, which is no volume"),
        (shop(task={"driver": "raw_exec", "config": {"command": "true"}}), "only containers"),
        (shop(task={"resources": Resources(devices=(DeviceRequest(name="gpu"),))}), "a device"),
        (shop(group={"volumes": {"s": VolumeRequest(name="s", source="static")}}), "static volume"),
        (replace(shop(), id="other"), "the file has the job"),
    ],
)
async def test_a_refusal_changes_nothing(theatre, upgrade, why):
    await theatre.deploy()
    before = theatre.inventory()
    with pytest.raises(InvalidInput, match=why):
        await theatre.rehearse(upgrade=upgrade)
    with pytest.raises(NotFound, match="no action"):
        await theatre.rehearse(action="missing")
    assert theatre.inventory() == before and not theatre.history


STARTING = Condition(phase=Phase.STARTING, since_ns=1, cause=Cause.CHECK, message="no answer")


@pytest.mark.parametrize(
    ("size_bytes", "script", "reason"),
    [
        (0, {}, f'snapshot {SNAPSHOT} of volume "pg" is empty'),
        (9, {"error": "wrong data"}, "wrong data"),
        (9, {"is_healthy": None}, "g was not ready"),
        (9, {"condition": STARTING}, "g was not ready (no answer)"),
        (9, {"condition": STARTING, "is_healthy": False}, "g failed: no answer"),
    ],
)
async def test_a_failure_has_its_reason_and_leaves_nothing(theatre, size_bytes, script, reason):
    await theatre.deploy(size_bytes=size_bytes)
    before = theatre.inventory()
    await theatre.rehearse(timeout_ns=30 * 10**9)
    rehearsal = await theatre.play(**script)
    assert rehearsal.result is Result.FAILED and reason in rehearsal.reason
    assert theatre.inventory() == before and "job/default/shop/rehearsal" not in await theatre.alerts()


async def test_a_check_without_retries_left_fails_it_at_once(theatre):
    await theatre.deploy(shop(group={"update": UpdateStrategy(probation_ns=120 * 10**9)}))
    await theatre.rehearse()
    await theatre.play(Stage.STARTING, condition=STARTING, is_healthy=None)
    await theatre.settle()
    deployment = theatre.state.latest_deployment("default", theatre.copy.id)
    trial = Trial(deployment_id=deployment.id, failed_check="check health fails: no table")
    rehearsal = await theatre.play(condition=replace(STARTING, trial=trial), is_healthy=None)
    assert rehearsal.result is Result.FAILED and "no table" in rehearsal.reason
    assert rehearsal.ended_ns - rehearsal.restored_ns < 30 * 10**9


async def test_a_new_leader_finishes_it(theatre, kit):
    await theatre.deploy()
    await theatre.rehearse()
    await theatre.play(Stage.SETTLING)
    await kit.server.without_services(lambda: asyncio.sleep(1))
    assert (await theatre.play()).result is Result.PASSED
    assert "rehearsal" not in str(theatre.inventory())


async def test_the_copy_of_a_spread_project_stays_out_of_the_private_network(theatre):
    await theatre.deploy()
    job = shop(group={"networks": (Network(mode="private", aliases=("db",)),)})
    plan = plan_rehearsal(theatre.state, job, Wish(), new_id=lambda: str(uuid.uuid4()), now_ns=1, day_ns=1)
    [network] = plan.copy.task_groups[0].networks
    assert plan.copy.colocate and (network.mode, network.aliases, network.is_internal) == (
        "bridge",
        ("db",),
        True,
    )


async def test_a_copy_preempts_nothing(theatre, kit):
    config = SchedulerConfig(preemption_config=PreemptionConfig(service_scheduler_enabled=True))
    await theatre.call(api.SCHEDULER_SET_CONFIG, scheduler_config=config)
    big = {"resources": Resources(memory_mb=2000)}
    await kit.run_and_settle(
        make_job("minor", priority=1, task=big | {"driver": "docker", "config": {"image": "a"}})
    )
    await theatre.deploy(shop(task=big, priority=90))
    await theatre.rehearse()
    assert "does not fit" in (await theatre.play()).reason
    assert len(kit.live("minor")) == len(kit.allocs("minor")) == 1


@pytest.mark.parametrize("stage", [Stage.RESTORING, Stage.SETTLING])
@pytest.mark.parametrize("how", ["cancel", "purge the copy", "drain"])
async def test_whatever_ends_it_the_copy_goes(theatre, kit, stage, how):
    await theatre.deploy()
    await theatre.rehearse()
    await theatre.play(stage)
    if how == "cancel":
        await theatre.call(api.REHEARSAL_CANCEL, job_id="shop")
    elif how == "drain":
        await theatre.call(
            api.NODE_DRAIN, node_id=theatre.nodes["a"].id, drain_spec=api.DrainSpec(deadline_ns=10**13)
        )
    else:
        await theatre.call(api.JOB_DEREGISTER, id=theatre.copy.id, purge=True)
    assert (await theatre.play()).result is not Result.PASSED
    assert "rehearsal" not in str(theatre.inventory())


async def test_a_lost_node_deletes_the_volumes_when_it_returns(theatre):
    await theatre.deploy()
    await theatre.rehearse()
    await theatre.play(Stage.SETTLING)
    await theatre.lose("a")
    await asyncio.sleep(120)
    assert theatre.history[0].stage is Stage.DONE and theatre.copy is None
    assert sorted(volume.state for volume in theatre.state.volumes.all()) == ["deleting", "ready"]


async def test_nobody_can_change_a_copy_or_make_a_job_one(theatre, kit):
    await theatre.deploy()
    await theatre.rehearse()
    copy = theatre.copy
    with pytest.raises(InvalidInput, match="copy of a rehearsal"):
        await kit.run(replace(shop(), id=copy.id))
    await kit.run(replace(shop(), id="other", rehearsal=copy.rehearsal))
    assert theatre.state.job("default", "other").rehearsal is None


async def test_a_schedule_alerts_until_a_rehearsal_passes(theatre):
    await theatre.deploy(size_bytes=0, rehearse="*/2 * * * *")
    assert (await theatre.play()).is_scheduled
    assert "job/default/shop/rehearsal" in await theatre.alerts()
    await theatre.back_up(100)
    theatre.listing = (Snapshot(id="4567abcd", time_ns=6, size_bytes=100, files=1),)
    await theatre.play(Stage.SETTLING)
    assert not [alert for alert in await theatre.alerts() if theatre.copy.id in alert]
    assert (await theatre.play()).result is Result.PASSED
    assert "job/default/shop/rehearsal" not in await theatre.alerts()


async def test_a_schedule_that_is_refused_alerts(theatre):
    await theatre.deploy(shop({"privileged": True}), rehearse="* * * * *")
    await asyncio.sleep(130)
    assert "job/default/shop/rehearsal" in await theatre.alerts() and not theatre.history
    await theatre.kit.purge("shop")
    await asyncio.sleep(70)
    assert not (await theatre.call(api.REHEARSAL_LIST)).jobs


async def test_the_history_is_bounded_and_keeps_the_last_success(theatre):
    await theatre.deploy()
    await theatre.rehearse()
    await theatre.play()
    for _ in range(REHEARSALS_KEPT + 1):
        await theatre.rehearse()
        await theatre.call(api.REHEARSAL_CANCEL, job_id="shop")
        await theatre.play()
    assert [rehearsal.result for rehearsal in theatre.history] == [Result.CANCELLED] * REHEARSALS_KEPT + [
        Result.PASSED
    ]


@pytest.mark.parametrize(
    ("fields", "capabilities", "lacking"),
    [
        ({}, "submit-job", "host-volume-restore"),
        ({"action": "count"}, "host-volume-restore", "alloc-exec"),
        ({"upgrade": shop()}, "host-volume-restore host-volume-export", "register-job"),
        ({"upgrade": shop()}, "host-volume-restore submit-job", "host-volume-export"),
        (None, "host-volume-create", "host-volume-restore"),
    ],
)
async def test_the_rights(fields, capabilities, lacking):
    kit = await Kit(WITH_ACLS).start()
    try:
        theatre = Theatre(kit)
        await theatre.open()
        await theatre.deploy(shop(task={"actions": (Action(name="count", command="true"),)}))

        async def attempt(name, words):
            listed = ", ".join(f'"{word}"' for word in words.split())
            rules = (
                f'namespace "default" {{ capabilities = [{listed}] }}\nhost_volume "*" {{ policy = "write" }}'
            )
            token = await token_for(kit, name, rules)
            if fields is not None:
                return await ask(kit, api.REHEARSE, token, job_id="shop", **fields)
            [volume] = theatre.state.volumes.all()
            scheduled = replace(volume, host_path="", backup=replace(volume.backup, rehearse="@weekly"))
            return await ask(kit, api.VOLUME_PUT, token, volume=scheduled)

        with pytest.raises(PermissionDenied, match=lacking):
            await attempt("less", capabilities)
        await attempt("enough", f"{capabilities} {lacking}")
    finally:
        await kit.close()
