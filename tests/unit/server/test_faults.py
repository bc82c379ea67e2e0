"""An unexpected exception in the work for one object: the others go on, it is retried, and an alert names it."""

import asyncio
import re
from itertools import pairwise

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.views import ViewFrame
from daemon.config.settings import ServerSettings
from daemon.model.base import NS_PER_S, decode
from daemon.model.enums import ClientStatus, DeploymentStatus, NodeStatus
from daemon.model.monitoring.fault import Fault, Subject
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.dependency import Dependency
from daemon.model.releases.multiregion import Multiregion, MultiregionRegion
from daemon.model.releases.rehearsal import JobRehearsals
from daemon.model.runs.one_off import Schedule
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume
from daemon.rpc.dispatch import handles
from daemon.server.controllers.base import Controller
from daemon.server.controllers.deployments import controller as deployments
from daemon.state.apply.rules import APPLY
from daemon.state.commands import EvalsUpsert, PeriodicLaunch, PlanApply, PlansApply
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.claimkit import plugin_node, specification
from tests.support.faults import faults_in_process, plant
from tests.support.launchkit import children, cron
from tests.support.serverkit import Kit, make_job
from tests.support.servicekit import new_node
from tests.support.virtual_time import monotonic, time_ns
from tests.unit.server.auth.test_walls import everything_said
from tests.unit.server.controllers.alerts.test_alerts import Receiver, do, notifier
from tests.unit.server.controllers.ingress.test_routes import job as routed

pytestmark = pytest.mark.planted_errors

CONTROLLERS = "daemon.server.controllers."
JOB_ALERT = "job/default/poison/fault"


class Site(Kit):
    """A server with a notifier, and one node on which everything starts."""

    def __init__(self):
        self.receiver = Receiver()
        self.silent = set()
        super().__init__(
            replace(WITH_ACLS, server=ServerSettings(job_gc_interval_s=20)), notify=self.receiver
        )

    @property
    def state(self):
        return self.server.context.state

    async def play(self, seconds):
        for _ in range(seconds):
            for node in self.nodes.values():
                if node.name not in self.silent:
                    await self.beat(node)
            await self.end_stopped()
            for alloc in list(self.state.allocs()):
                if alloc.client_status is ClientStatus.PENDING:
                    await self.report(self.nodes[alloc.node_id], alloc, ClientStatus.RUNNING, healthy=True)
            await asyncio.sleep(1)

    async def deploy(self, job_id="web"):
        """Two versions, of which the second needs one step for each instance."""
        for version in "12":
            await self.run(service(job_id, count=2, env={"VERSION": version}))
            await self.play(6)
            assert self.state.latest_deployment("default", job_id).status is DeploymentStatus.SUCCESSFUL

    async def message_about(self, alert_id):
        """The text of the first message that has this alert."""
        for _ in range(40):
            for message in self.receiver.messages:
                if any(re.fullmatch(alert_id, alert["id"]) for alert in message["alerts"]):
                    return message["text"]
            await self.play(1)
        pytest.fail(f"no message about {alert_id}: {[each['title'] for each in self.receiver.messages]}")

    async def alert_ids(self):
        return [alert.id for alert in (await do(self, api.ALERT_LIST)).alerts]


@pytest.fixture
async def site():
    site = await Site().start()
    await new_node(site)
    await site.play(2)
    await notifier(site, after_ns=0)
    yield site
    await site.close()


def service(id_="poison", count=1, env=None, update=None, **group):
    strategy = UpdateStrategy(max_parallel=1, min_healthy_time_ns=0, **update or {})
    return make_job(id_, count=count, group={"update": strategy, **group}, task={"env": env or {}})


# each of these gives the leader work for an object whose name is "poison"


async def a_service(site):
    await site.run(service())


async def a_stuck_deployment(site):
    await site.run(replace(service(), datacenters=("nowhere",)))


async def a_release(site):
    await site.run(service(update={"probation_ns": 600 * NS_PER_S}))


async def a_dependent(site):
    await site.run(service(depends_on=(Dependency(job="absent"),)))


async def a_periodic_job(site):
    await site.run(cron("poison"))


async def a_launch(site):
    await site.run(cron("poison"))
    await site.play(60)


async def a_schedule(site):
    await site.run(service(count=0, schedule=Schedule(cron="* * * * *")))


async def a_run(site):
    await a_service(site)
    await site.call(api.RUN_ONCE, api.RunOnceRequest(job_id="poison", group="g", command=("true",)))


async def an_autoscaled_job(site):
    await site.run(service(scaling=ScalingPolicy(min=1, max=3, encamp_target=ScalingTarget(cpu=50))))


async def a_route(site):
    await site.run(routed("poison", host="poison.example.com", tls="cluster"))


async def a_purge(site):
    await site.run_and_settle(service())
    site.end_stopped = lambda: end_others(site)
    await do(site, api.JOB_DEREGISTER, id="poison", purge=True)


async def end_others(site):
    for alloc in site.allocs("web"):
        if alloc.server_terminal and not alloc.client_terminal:
            await site.report(site.nodes[alloc.node_id], alloc, ClientStatus.COMPLETE)


async def a_drained_job(site):
    await a_service(site)
    await site.play(3)
    [old] = site.nodes
    await new_node(site, "n2")
    await do(site, api.NODE_DRAIN, node_id=old, drain_spec=api.DrainSpec())


async def a_draining_node(site):
    node = await site.node("n7", node_class="poison")
    await do(site, api.NODE_DRAIN, node_id=node.id, drain_spec=api.DrainSpec())


async def a_silent_node(site):
    await site.node("n7", node_class="poison", drivers={})
    site.silent.add("n7")


async def a_volume(site):
    await do(
        site, api.TARGET_PUT, target=BackupTarget(name="t", repository="/backups", snapshot_interval_ns=0)
    )
    volume = DynamicVolume(id="v", name="poison", node_id="n", backup=BackupPolicy(target="t"))
    site.state.table("volumes").put(volume.key, volume)
    site.server.leader.volumes.wake()


async def a_rehearsal_schedule(site):
    await a_service(site)
    row = JobRehearsals(namespace="default", job_id="poison")
    site.state.table("rehearsals").put(row.key, row)
    site.server.leader.rehearsals.wake()


async def a_multiregion_job(site):
    regions = (MultiregionRegion(name="global", count=1),)
    await site.run(replace(service(), multiregion=Multiregion(regions=regions)))


async def a_held_back_update(site):
    await site.run(service(count=2))
    await site.play(3)
    evaluation = next(iter(site.state.evals_by_job("default", "poison")))
    waiting = replace(evaluation, budget_waits={"g": Disruption.HANDOVER})
    await site.server.propose(EvalsUpsert(time_ns=time_ns(), evaluations=(waiting,)))
    site.server.leader.observe(site.state.reset_changes())


async def a_csi_volume(site):
    await plugin_node(site, "n2")
    await do(site, api.CSI_PUT, volume=specification("poison", external_id="x"))


@pytest.mark.parametrize(
    ("target", "prepare", "alert_id", "command"),
    [
        (CONTROLLERS + "deployments.controller.judge", a_stuck_deployment, JOB_ALERT, "deployment fail"),
        (
            CONTROLLERS + "deployments.probation_controller.Release",
            a_release,
            JOB_ALERT,
            "job stop -purge poison",
        ),
        (CONTROLLERS + "dependencies.gives_up", a_dependent, JOB_ALERT, "job stop"),
        (CONTROLLERS + "launches.controller.next_ns", a_periodic_job, JOB_ALERT, "job stop"),
        (CONTROLLERS + "launches.controller.periodic_child", a_launch, JOB_ALERT, "job stop"),
        (CONTROLLERS + "launches.schedules.planned", a_schedule, JOB_ALERT, "job stop"),
        (CONTROLLERS + "launches.leftovers.removal_due_ns", a_run, "job/default/poison/.*/fault", "job stop"),
        (CONTROLLERS + "autoscaling.rules.facts_of", an_autoscaled_job, JOB_ALERT, "job stop"),
        (CONTROLLERS + "ingress.routes.backends_of", a_route, JOB_ALERT, "job stop"),
        (CONTROLLERS + "ingress.routes.RouteController._certificate", a_route, JOB_ALERT, "job stop"),
        (CONTROLLERS + "ingress.certificates.CertificateController._sign", a_route, JOB_ALERT, "job stop"),
        (CONTROLLERS + "ingress.status.Status.certificate_fault", a_route, JOB_ALERT, "job stop"),
        (CONTROLLERS + "purges.Purges._has_left_nodes", a_purge, JOB_ALERT, "job stop"),
        (CONTROLLERS + "rehearsals.controller.due_ns", a_rehearsal_schedule, JOB_ALERT, "job stop"),
        (CONTROLLERS + "multiregion.controller.own_step", a_multiregion_job, JOB_ALERT, "job stop"),
        (
            CONTROLLERS + "disruptions.controller.group_availability",
            a_held_back_update,
            JOB_ALERT,
            "job stop",
        ),
        (CONTROLLERS + "gc.rules._deletable_of", a_service, JOB_ALERT, "job stop"),
        (CONTROLLERS + "alerts.conditions._of_launches", a_launch, JOB_ALERT, "job stop"),
        (CONTROLLERS + "drain.rules._pace", a_drained_job, JOB_ALERT, "job stop"),
        (
            CONTROLLERS + "drain.rules._needed_plugins",
            a_draining_node,
            "node/n7/fault",
            "node drain -disable",
        ),
        (
            CONTROLLERS + "heartbeats.controller.status_of_silent",
            a_silent_node,
            "node/n7/fault",
            "cluster remove n7",
        ),
        (
            CONTROLLERS + "volumes.controller.repository_of",
            a_volume,
            "cluster/fault/default/poison",
            "volume create",
        ),
        (
            CONTROLLERS + "csi.rules.advance",
            a_csi_volume,
            "cluster/fault/default/poison",
            "volume deregister",
        ),
        ("daemon.health.index.assess", a_service, JOB_ALERT, "job stop"),
        ("daemon.evaluation.service.eval_input", a_service, JOB_ALERT, "job stop"),
        ("daemon.evaluation.service.EvaluationService._add_to_run_queue", a_service, JOB_ALERT, "job stop"),
        ("daemon.evaluation.worker.schedule", a_service, JOB_ALERT, "job stop"),
        ("daemon.evaluation.commits.only_places", a_service, JOB_ALERT, "job stop"),
    ],
)
async def test_other_jobs_deploy_and_an_alert_names_the_object(
    site, monkeypatch, target, prepare, alert_id, command
):
    calls = plant(monkeypatch, target)
    await prepare(site)
    await site.deploy()
    text = await site.message_about(alert_id)
    assert f"`encamp {command}" in text
    assert "hush" not in text
    await site.play(25)
    assert len(calls) > 1


def controllers():
    # these three are what the test itself needs: a second step of a deployment, and a message
    needed = ("DeploymentController", "AlertController", "Deliveries")
    own = (each for each in Controller.__subclasses__() if each.__module__.startswith(CONTROLLERS))
    return [each for each in own if each.__name__ not in (*needed, "Replication")]


@pytest.mark.parametrize("controller", controllers(), ids=lambda each: each.work)
async def test_other_jobs_deploy_while_a_whole_controller_fails(site, monkeypatch, controller):
    for method in "reset", "reconcile":
        monkeypatch.setattr(controller, method, lambda self: 1 / 0)
    site.server.leader.observe(site.state.reset_changes())
    await site.deploy()
    alert_id = f"cluster/fault/{controller.work.replace(' ', '-')}"
    assert "ZeroDivisionError in tests.unit.server.test_faults" in await site.message_about(alert_id)


@pytest.mark.parametrize(("command", "prepare"), [(PeriodicLaunch, a_launch), (PlansApply, a_service)])
async def test_a_write_whose_rule_raises_is_retried_ever_more_rarely(site, monkeypatch, command, prepare):
    calls = []
    for kind in (command, PlanApply):

        def faulty(draft, entry, rule=APPLY[kind]):
            if "poison" in repr(entry):
                calls.append(entry)
                raise KeyError
            rule(draft, entry)

        monkeypatch.setitem(APPLY, kind, faulty)
    await notifier(site)  # with the default delay
    await asyncio.gather(prepare(site), site.run(service("beside")))
    await site.play(200)
    await site.message_about(JOB_ALERT)
    await site.deploy()
    assert site.live("beside")
    assert 1 < len(calls) < 20


async def test_a_job_that_cannot_be_explained_keeps_back_no_message(site, monkeypatch):
    calls = plant(monkeypatch, CONTROLLERS + "alerts.messages.why")
    await a_stuck_deployment(site)
    await site.run(replace(service("web"), datacenters=("nowhere",)))
    assert "job poison is blocked" in await site.message_about("job/default/web")
    assert calls


async def test_the_delay_grows_and_the_named_command_ends_the_alert(site, monkeypatch):
    times_s = []
    judge = deployments.judge

    def failing(row, *facts):
        if row.job_id == "poison":
            times_s.append(monotonic())
            raise ValueError
        return judge(row, *facts)

    monkeypatch.setattr(deployments, "judge", failing)
    await a_stuck_deployment(site)
    await site.play(240)
    assert [round(b - a) for a, b in pairwise(times_s)][:8] == [1, 2, 4, 8, 16, 32, 60, 60]

    [prefix] = re.findall(r"`encamp deployment fail (\w+)`", await site.message_about(JOB_ALERT))
    deployment = site.state.latest_deployment("default", "poison")
    assert deployment.id.startswith(prefix)
    await do(site, api.DEPLOYMENT_FAIL, deployment_id=deployment.id)
    assert JOB_ALERT not in await site.alert_ids()


@pytest.mark.parametrize(
    "target",
    [
        CONTROLLERS + "launches.controller.next_ns",
        CONTROLLERS + "launches.controller.due",
        CONTROLLERS + "launches.controller.LaunchController._plan",
        "daemon.evaluation.service.eval_input",
        "daemon.evaluation.service.EvaluationService._add_to_run_queue",
        "daemon.evaluation.service.EvaluationService._observe_launched",
    ],
)
async def test_work_that_has_failed_is_done_once_the_fault_is_gone(site, monkeypatch, target):
    with monkeypatch.context() as patch:
        calls = plant(patch, target)
        await site.run(cron("poison"))
        while not calls:
            await site.play(1)
    await site.play(65)
    assert any(site.allocs(child.id) for child in children(site, "poison"))
    assert not [each for each in await site.alert_ids() if "fault" in each]


async def test_a_node_is_marked_as_down_with_one_that_fails_in_the_same_pass(site, monkeypatch):
    plant(monkeypatch, "daemon.server.nodes.evals.for_node")
    with monkeypatch.context() as patch:
        patch.setattr("daemon.server.nodes.evals.for_node", lambda *_, **__: ())
        nodes = [await site.node("n7", node_class="poison"), await site.node("n8")]
    site.silent = {"n7", "n8"}
    await site.play(30)
    assert [site.state.node(each.id).status for each in nodes] == [NodeStatus.READY, NodeStatus.DOWN]


async def test_a_view_shows_the_other_rows_and_only_the_jobs_team_sees_the_alert(site, monkeypatch):
    plant(monkeypatch, "daemon.server.views.tables._job")
    await site.run(service())
    await site.run(service("web"))
    reader = await token_for(site, "reader", 'namespace "default" { policy = "read" }')
    request = api.ViewRequest(token=reader.secret_id, spec=api.ViewSpec(table="jobs", count=10))
    frame = decode(await everything_said(site, api.VIEW_STREAM, request), ViewFrame)
    assert [row[0] for row in frame.rows] == ["web"]
    assert JOB_ALERT in [alert.id for alert in (await ask(site, api.ALERT_LIST, reader)).alerts]
    stranger = await token_for(
        site, "stranger", 'namespace "other" { policy = "read" }\nnode { policy = "read" }'
    )
    assert not (await ask(site, api.ALERT_LIST, stranger, namespace="*")).alerts


async def test_a_node_reports_the_faults_of_its_own_allocations(site):
    await site.run_and_settle(service())
    [alloc] = site.live("poison")
    await site.run(cron("other"))
    subjects = Subject.allocation(alloc.id), Subject.job("default", "other")

    class Agent:
        @handles(api.NODE_DIAGNOSE)
        async def diagnose(self, request, call):
            faults = tuple(Fault(subject=each, work="allocations", error="KeyError") for each in subjects)
            return api.Diagnosis(wall_ns=time_ns(), disk_free_bytes=1 << 40, faults=faults)

    site.server.to_node.use_local(alloc.node_id, Agent())
    await site.play(60)
    assert f"`encamp alloc stop {alloc.id[:8]}`" in await site.message_about(JOB_ALERT)
    assert await site.alert_ids() == [JOB_ALERT]


async def test_other_tests_would_fail_on_a_fault(site, monkeypatch):
    plant(monkeypatch, "daemon.evaluation.worker.schedule")
    with faults_in_process() as faults:
        await site.run(service())
        await site.play(1)
    assert "job default/poison" in faults[0]
