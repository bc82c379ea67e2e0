"""A run of the mixed plan: the applications are installed, the schedule is carried out, and everything must recover."""

import asyncio
import contextlib

from daemon.api import catalog as api
from daemon.model.monitoring.alert import Notifier
from daemon.model.policies import SECOND
from daemon.model.scopes import Namespace
from tests.sim.faults import Chaos
from tests.sim.guarantees.autonomy import AutonomyChecker
from tests.sim.guarantees.backups import BackupChecker
from tests.sim.guarantees.budget import BudgetChecker
from tests.sim.guarantees.observer import SAMPLE_S, Observer
from tests.sim.guarantees.reporting import AFTER_S, ReportingChecker
from tests.sim.guarantees.timeline import CLUSTER
from tests.sim.guarantees.traffic import TrafficChecker
from tests.sim.guarantees.writes import WriteChecker
from tests.sim.mixed.applications import ADMIN_PATH, APPLICATIONS
from tests.sim.mixed.operations import AMPLE_QUOTA, set_quota
from tests.sim.mixed.operator import Operator, Refused
from tests.sim.mixed.schedule import draw_schedule
from tests.sim.proxy import SimProxy
from tests.sim.receiver import URL, Receiver

#: all nodes have registered by then.
INSTALL_S = 10.0
_STATUS_INTERVAL_S = 5.0
#: from the end of the last action: for a deployment to fail, and for the next one to succeed.
_RECOVERY_S = 240.0


def mixed(cluster):
    run = MixedRun(cluster)
    cluster.world.at(INSTALL_S, cluster.world.machine("operator").boot, run.main)
    cluster.unsettled = run.unsettled
    return ()


def add_proxies(cluster, services):
    """Make every node an ingress node, and leave out the faults that the observer does not see."""
    cluster.world.chaos = Chaos(worker_hangs=0.0, worker_dies=0.0, worker_slow_s=0.1)
    for node in cluster.nodes:
        node.proxy = SimProxy(node, services)


class MixedRun:
    def __init__(self, cluster):
        self._cluster = cluster
        self._world = world = cluster.world
        world.cpu_percent = self._cpu_percent
        add_proxies(cluster, [app.name for app in APPLICATIONS if app.volume_names])
        receiver = Receiver(world)
        world.notify = receiver.receive

        self._observer = observer = Observer(cluster, [app.name for app in APPLICATIONS])
        urls = [(app.name, app.host, path) for app in APPLICATIONS for path in ("/", ADMIN_PATH)]
        BudgetChecker(observer)
        TrafficChecker(observer, urls)
        AutonomyChecker(observer)
        self._reporting = ReportingChecker(observer, receiver)
        writes = WriteChecker(observer)
        self._operator = Operator(observer, writes, BackupChecker(observer, writes))
        self._is_finished = False

    async def main(self):
        await self._operator.connect()
        await self._configure_cluster()
        for app in APPLICATIONS:
            await self._operator.install(app)
        await asyncio.gather(self._watch_status(), self._work())

    def unsettled(self, state):
        """What is still to happen before the run can end."""
        if not self._is_finished:
            return ["an operation has not ended"]
        lacking = [f"{app.name} lacks instances" for app in APPLICATIONS if self._observer.missing(app.name)]
        return lacking + [f"{id_} is not resolved" for id_ in self._reporting.awaited_recoveries()]

    def _cpu_percent(self, task):
        is_busy = self._observer.timeline.is_in_progress("autoscale", task.config.job_id)
        used_mhz = 120 if is_busy else 5
        core_mhz = task.machine.size / 4
        return 100 * used_mhz / core_mhz

    async def _configure_cluster(self):
        call = self._operator.call
        notifier = Notifier(name="ops", url=URL, after_ns=int(AFTER_S * SECOND))
        await call(api.NOTIFIER_PUT, api.NotifierPutRequest(notifier=notifier))
        await set_quota(self._operator, AMPLE_QUOTA)
        await call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="default", quota="team")))
        await self._operator.prepare_cluster()

    async def _watch_status(self):
        while True:
            response = await self._operator.call(api.JOB_LIST, api.JobListRequest())
            for job in response.jobs:
                self._reporting.status_shown(job.id, job.health)
            # a wrong status may be brief
            await asyncio.sleep(SAMPLE_S if self._reporting.has_outage else _STATUS_INTERVAL_S)

    async def _work(self):
        await asyncio.gather(*(self._perform(draw) for draw in draw_schedule(self._world.seed)))
        self._is_finished = True
        finished_s = self._observer.now_s
        while self._observer.now_s < finished_s + _RECOVERY_S:
            await asyncio.sleep(_STATUS_INTERVAL_S)
            for app in APPLICATIONS:
                with contextlib.suppress(Refused):
                    await self._attend_to(app)
        await self._check_recovery(finished_s)

    async def _check_recovery(self, finished_s):
        """Guarantee 3: everything returns. If not, the jobs are purged, so that the cluster can come to rest."""
        observer = self._observer
        stuck = []
        for app in APPLICATIONS:
            deployment = await self._operator.latest_deployment(app)
            if observer.missing(app.name) or deployment.status != "successful":
                stuck.append(app)
        for app in stuck:
            if not observer.missing(app.depends_on):
                message = f"it does not run as ordered {_RECOVERY_S:g} s after the last operation or fault"
                during = observer.timeline.since(0.0, app.name) | observer.symptoms(app.name)
                observer.report(3, "no-recovery", app.name, message, since_s=finished_s, during=during)
        if stuck:
            for app in APPLICATIONS:
                await self._operator.purge_job(app.name)

    async def _perform(self, draw):
        await asyncio.sleep(draw.time_s - self._observer.now_s)
        subject = draw.app.name if draw.app else CLUSTER
        self._world.note("ACTION", draw.name, subject, "begins")
        self._cluster.actions += 1
        with self._observer.timeline.during(draw.name, subject):
            try:
                await draw.action(self._operator, draw)
            except Refused as refusal:
                self._world.note("ACTION", draw.name, subject, "is refused:", refusal)
            else:
                self._world.note("ACTION", draw.name, subject, "ends")

    async def _attend_to(self, app):
        """Only a failed deployment and a waiting canary need a person. Everything else must recover by itself."""
        deployment = await self._operator.latest_deployment(app)
        [group] = deployment.task_groups.values()
        awaits_promotion = deployment.active and group.desired_canaries and not group.promoted
        if deployment.status == "failed" or awaits_promotion:
            self._world.note("ACTION", "repair", app.name)
            await self._operator.deploy(app)
