"""Leader: what a server runs while it leads: the evaluation service, and the list of controllers.

Theory: all of them run in one scope. Each election creates it again, from the state alone, and it closes when the
leadership ends. So nothing from an old leadership can act in a new one, and a follower runs none of them.
"""

from collections.abc import Callable, Sequence
from dataclasses import asdict

from daemon.aio.scope import Scope
from daemon.consensus.log import Log
from daemon.evaluation.service import EvaluationService
from daemon.evaluation.workers import Workers
from daemon.model.server import ServerRecord
from daemon.server.auth.tokens import TokenStore
from daemon.server.cluster.member import MemberInfo
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.controllers.alerts.controller import AlertController
from daemon.server.controllers.alerts.delivery import Deliveries
from daemon.server.controllers.alerts.survey import Examine
from daemon.server.controllers.autopilot.controller import AutopilotController
from daemon.server.controllers.autoscaling.controller import Autoscaler
from daemon.server.controllers.base import Controller
from daemon.server.controllers.csi.controller import CSIController
from daemon.server.controllers.databases.controller import DatabaseController
from daemon.server.controllers.databases.disks import Disks
from daemon.server.controllers.databases.standby_volumes import StandbyVolumeController
from daemon.server.controllers.dependencies import DependencyController
from daemon.server.controllers.deployments.controller import DeploymentController
from daemon.server.controllers.deployments.probation_controller import ProbationController
from daemon.server.controllers.disruptions.controller import BudgetController
from daemon.server.controllers.disruptions.grants import Grants
from daemon.server.controllers.disruptions.waits import Waits
from daemon.server.controllers.drain.controller import DrainController
from daemon.server.controllers.expired_tokens import ExpiredTokens
from daemon.server.controllers.gc.controller import GcController
from daemon.server.controllers.gc.rules import Ages
from daemon.server.controllers.heartbeats.controller import HeartbeatController
from daemon.server.controllers.ingress.certificates import AskAcme, CertificateController
from daemon.server.controllers.ingress.failure_controller import RouteFailureController
from daemon.server.controllers.ingress.probe_controller import FirstProbeController
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.key_rotation import KeyRotation
from daemon.server.controllers.launches.controller import LaunchController
from daemon.server.controllers.launches.leftovers import LeftoverRuns
from daemon.server.controllers.launches.schedules import ScheduleController
from daemon.server.controllers.launches.waiting_runs import WaitingRuns
from daemon.server.controllers.locks import Locks
from daemon.server.controllers.mass_loss.controller import MassLossController
from daemon.server.controllers.multiregion.controller import RolloutController
from daemon.server.controllers.purges import Purges
from daemon.server.controllers.quarantine.controller import QuarantineController
from daemon.server.controllers.quota_region import QuotaRegion
from daemon.server.controllers.rebalance.controller import RebalanceController
from daemon.server.controllers.rehearsals.controller import AskAction, RehearsalController
from daemon.server.controllers.replication import Replication
from daemon.server.controllers.revocations import Revocations
from daemon.server.controllers.subscriptions import ChangeRouter, Subscription
from daemon.server.controllers.unused_uploads import UnusedUploads
from daemon.server.controllers.volumes.controller import VolumeController
from daemon.server.controllers.volumes.host_paths import HostPathBinder
from daemon.server.controllers.volumes.repositories import Repositories
from daemon.server.controllers.volumes.state_backups import StateBackups
from daemon.server.controllers.volumes.upload_backups import UploadRecovery
from daemon.server.controllers.wall_time import WallTimeController
from daemon.server.load_shedding import Admission, Load
from daemon.server.routing.to_region import RegionRouter
from daemon.server.uploads.on_demand import Blobs
from daemon.server.variables.encrypter import Encrypter
from daemon.state.changes import Changes


class Leader:
    """One leadership. `await start()`, `observe` each change, `await close()`."""

    def __init__(
        self,
        context: ServerContext,
        config: ServerConfig,
        log_: Log,
        *,
        workers: Workers,
        me: Callable[[], ServerRecord],
        on_failure: Callable[[str, BaseException], None],
        pool: Callable[[], Sequence[MemberInfo]] = tuple,
        waiting_connections: Callable[[], int],
        regions: RegionRouter,
        encrypter: Encrypter,
        tokens: TokenStore,
        examine: Examine,
        ask_action: AskAction,
        disks: Disks,
        deliveries: Deliveries,
        routes: RouteController,
        acme: AskAcme,
        blobs: Blobs,
    ) -> None:
        self._context = context
        self._log = log_
        self._controllers: list[Controller] = []
        self.waits = Waits()
        self.grants = Grants(context, self.waits)
        add = self._add
        self.quarantine = add(QuarantineController(context))
        self.launches = add(LaunchController(context))
        self.schedules = add(ScheduleController(context))
        self.mass_loss = add(MassLossController(context))
        self.nodes = add(
            HeartbeatController(
                context, config.server, self.mass_loss.holds, log_.members, waiting_connections
            )
        )
        self.autopilot = add(AutopilotController(context, log_, me, pool))
        self.key_rotation = add(KeyRotation(context, encrypter))
        self.locks = add(Locks(context))
        self.databases = add(DatabaseController(context, tokens))
        add(StandbyVolumeController(context, disks))
        self.gc = add(GcController(context, config.server.job_gc_interval_s, Ages.of(config.server)))
        self.csi = add(CSIController(context))
        repositories = Repositories(context, tokens)
        self.volumes = add(
            VolumeController(context, repositories, lambda: self.evaluation.tracker.fleet, self.grants)
        )
        self.rehearsals = add(RehearsalController(context, self.volumes, encrypter, ask_action))
        add(HostPathBinder(context))
        self._add_backups(config, repositories, encrypter, blobs)
        members = self.autopilot.health
        self.alerts = add(AlertController(context, members, pool, examine, routes, self.waits, encrypter))
        self.routes = add(routes)
        self._add_route_watchers(routes)
        self.autoscaler = add(Autoscaler(context, routes))
        self.certificates = add(CertificateController(context, routes, tokens, acme))
        self.deliveries = add(deliveries)
        self.rebalance = add(RebalanceController(context))
        self._add_planned_work()
        self._add_housekeeping(config, regions, tokens)
        self._change_router = ChangeRouter(self._subscriptions())
        self.evaluation = self._evaluation_service(config, workers)
        self.admission = Admission(config.limits, self._load)
        self._scope = Scope("leader", on_failure=on_failure)

    def _evaluation_service(self, config: ServerConfig, workers: Workers) -> EvaluationService:
        context = self._context
        return EvaluationService(
            context.state,
            self._log.propose_nowait,
            workers=workers,
            now_ns=context.clock.now_ns,
            seed=context.ids.seed,
            new_id=context.ids.new,
            hang_s=config.hang_s,
            failed_on=self.quarantine.failed_on,
            faults=context.faults,
        )

    def _add[C: Controller](self, controller: C) -> C:
        self._controllers.append(controller)
        return controller

    def _subscriptions(self) -> list[Subscription]:
        return [each for controller in self._controllers for each in controller.isolated_subscriptions()]

    def _add_backups(
        self, config: ServerConfig, repositories: Repositories, encrypter: Encrypter, blobs: Blobs
    ) -> None:
        self.state_backups = self._add(StateBackups(self._context, config, repositories, encrypter, blobs))
        self._add(UploadRecovery(self._context, repositories, blobs))

    def _add_route_watchers(self, routes: RouteController) -> None:
        self._add(RouteFailureController(self._context, routes))
        probes = self._add(FirstProbeController(self._context, routes))
        self._add(ProbationController(self._context, probes.responses_of))

    def _add_planned_work(self) -> None:
        """The controllers that go by the availability of instances."""
        self._add(DrainController(self._context, self.waits))
        self._add(BudgetController(self._context, self.waits))
        self._add(DeploymentController(self._context))
        self._add(DependencyController(self._context))

    def _add_housekeeping(self, config: ServerConfig, regions: RegionRouter, tokens: TokenStore) -> None:
        """The controllers that no endpoint asks anything."""
        context = self._context
        add = self._add
        add(QuotaRegion(context))
        add(Purges(context))
        add(LeftoverRuns(context))
        add(WaitingRuns(context))
        add(UnusedUploads(context))
        add(Revocations(context, regions))
        add(RolloutController(context, regions))
        if config.acl.enabled:
            add(ExpiredTokens(context, config.server))
        if regions.authoritative not in ("", regions.own):
            add(Replication(context, regions, tokens))
        add(WallTimeController(context))

    def observe(self, changes: Changes) -> None:
        """Pass the changes of one log entry to the controllers and the evaluation service."""
        if changes.reset:
            for controller in self._controllers:
                controller.start_over()
        else:
            self._change_router.dispatch(changes)
        self.evaluation.observe(changes)

    async def start(self, grace_s: float) -> None:
        """Read the state and start the services. Every node gets `grace_s` and one expiry time to find this server."""
        self.observe(self._context.state.reset_changes())
        await self.evaluation.start()
        self.nodes.start(grace_s)
        for controller in self._controllers:
            self._scope.spawn(controller.run(), type(controller).__name__)

    async def close(self) -> None:
        """Stop all services. Commands that are already on their way to the log may still take effect."""
        await self._scope.close()
        self._context.state.unheard_nodes = frozenset()
        self._context.state.overdue_nodes = frozenset()
        self._context.state.hanging_allocs = frozenset()
        self._context.state.has_prober = False
        await self.evaluation.close()

    def _load(self) -> Load:
        """How full the leader's queues are. Evaluations that wait for a set time do not count."""
        return Load(
            evaluations=self.evaluation.broker.unfinished,
            launches=len(self.evaluation.launches),
            proposals=self._log.queued,
        )

    def stats(self) -> dict[str, dict[str, object]]:
        """Figures for `Agent.Self`."""
        service = self.evaluation
        return {
            "evaluation": {
                "plans": service.commits.plans,
                "conflicts": service.commits.conflicts,
                "conflict_rate": service.commits.contention.rate,
                "workers": len(service.pool.workers),
                "workers_replaced": service.pool.replaced,
                "worker_memory_bytes": [w.memory_bytes for w in service.pool.workers.values()],
            },
            "broker": asdict(service.broker.stats()),
            "blocked": asdict(service.blocked.stats(parked=len(service.siblings))),
            "launches": {"waiting": len(service.launches), "refused_busy": self.admission.refused},
        }
