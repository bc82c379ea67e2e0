"""The controller that follows the alerts, and queues messages about them.

Theory: it polls, because conditions also begin and end with time alone, and so a burst of changes costs it nothing.
Without a notifier it is idle, and the alerts are derived when somebody lists them.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from daemon.model.enums import JobHealth
from daemon.model.errors import EncampError
from daemon.model.monitoring.alert import UPTIME_NS, Alert, Reported, StoredNotifier
from daemon.model.monitoring.fault import Subject
from daemon.model.security.variable import APPLY_RECORDS
from daemon.model.server import ServerHealth
from daemon.server.cluster.member import MemberInfo
from daemon.server.context import ServerContext
from daemon.server.controllers.alerts import cluster_conditions, conditions
from daemon.server.controllers.alerts.causes import with_causes
from daemon.server.controllers.alerts.faults import of_faults
from daemon.server.controllers.alerts.messages import compose
from daemon.server.controllers.alerts.rules import Grouping, Tracker, silenced_until
from daemon.server.controllers.alerts.survey import FOLLOW_UP_S, Examine, Survey
from daemon.server.controllers.alerts.unseen_runs import UnseenRuns
from daemon.server.controllers.base import Controller
from daemon.server.controllers.disruptions.waits import Waits
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.ingress.status import Status as RouteStatus
from daemon.server.controllers.subscriptions import Subscription, on_keys
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands import AlertsReport, LeaderAlive
from daemon.state.job_index import JobKey
from gossip import Status

INTERVAL_S, _INTERVAL_MAX_S = 2.0, 15.0


class AlertController(Controller):
    """Decides what is sent; `Deliveries` sends it."""

    work = "alerts"
    log = logging.getLogger("encamp.alerts")
    failure = "queueing a notification failed and will be retried"

    def __init__(
        self,
        context: ServerContext,
        members: Callable[[], Sequence[ServerHealth]],
        pool: Callable[[], Sequence[MemberInfo]],
        examine: Examine,
        routes: RouteController,
        waits: Waits,
        encrypter: Encrypter,
    ) -> None:
        super().__init__(context)
        self._members = members
        self._pool = pool
        self._examine = examine
        self._routes = routes
        self._waits = waits
        self._encrypter = encrypter
        self._is_new = True
        self.reset()

    def reset(self) -> None:
        """Forget all examinations, and the timers that are not stored."""
        self._tracker = Tracker(self._context.state.table("uptime").get(""))
        #: the jobs that had all their instances when they last had a problem, such as failing requests.
        self._failed_at_full_strength: set[JobKey] = set()
        self._groupings: dict[str, Grouping] = {}
        #: a rule has failed in the last pass, so the absence of an alert says nothing.
        self._is_incomplete = False
        self._are_causes_broken = False
        self._survey = Survey(self._context, self._members, self._examine)
        self.unseen_runs = UnseenRuns(self._context.clock.now_ns())
        #: the alerts about the sets of `apply`, and the index of the variables that they come from.
        self._set_alerts: list[Alert] = []
        self._set_alerts_index = 0

    def subscriptions(self) -> list[Subscription]:
        return [on_keys(self._context.state.table("notifiers"), self._observe_notifiers)]

    def note_registration(self, node_id: str, run_id: str) -> None:
        """A known node has registered again. Examine a new run of its agent at once, because it may soon crash."""
        if self._survey.note_run(node_id, run_id):
            self.wake()

    def _observe_notifiers(self, names: Sequence[str]) -> None:
        """Wake for the first notifier."""
        if names and not self._groupings:
            self.wake()

    async def current(self) -> list[Alert]:
        """The conditions that hold now, each with its direct cause."""
        await self._survey.refresh()
        healths = await self._context.health_of_jobs()
        firing = {alert.id: alert for alert in self._derive(healths) if alert.status == "firing"}
        firing = self._with_causes(firing, healths)
        spans = self._tracker.spans
        day_ns = self._context.clock.wall_ns()
        silences = [each for each in self._context.state.table("silences").values() if each.until_ns > day_ns]
        return [
            replace(
                alert,
                since_ns=spans[id_].alert.since_ns if id_ in spans else alert.since_ns,
                silenced_until_ns=silenced_until(silences, alert),
            )
            for id_, alert in firing.items()
        ]

    async def reconcile(self) -> float | None:
        """Queue a message for each notifier whose news is complete."""
        state = self._context.state
        clock = self._context.clock
        if not state.table("notifiers") or state.volumes.writer.is_rehearsal:
            self._tracker = Tracker()
            self._groupings = {}
            await self._survey.follow_up()
            return FOLLOW_UP_S if self._survey.has_follow_ups else None
        await self._record_uptime()
        await self._survey.refresh()
        began_s = clock.mono_s()
        healths = await self._context.health_of_jobs()
        self._note_strengths(healths)
        reported = list(state.table("reported").values())
        alerts = self._with_causes({alert.id: alert for alert in self._derive(healths)}, healths)
        self._tracker.update(
            alerts.values(),
            reported,
            lambda alert: self._is_undecided(alert, healths),
            clock.now_ns(),
            clock.wall_ns(),
        )
        for (namespace, job_id), health in healths.items():
            if health.down_groups:
                self._tracker.note_down_groups(f"job/{namespace}/{job_id}", health.down_groups)
        commands = self._report_all(reported)
        # waiting 50 times as long as this pass took limits alerts to about 2% of the leader's time
        wait_s = min(_INTERVAL_MAX_S, max(INTERVAL_S, 50 * (clock.mono_s() - began_s)))
        for command in commands:
            if command.message or command.forgotten:
                await self._context.propose(replace(command, time_ns=clock.now_ns()))
            if command.message:
                self._groupings[command.name] = Grouping(sent_ns=command.time_ns)
        return wait_s

    def _note_strengths(self, healths: conditions.Healths) -> None:
        """Remember which jobs' problems are not a lack of instances."""
        self._failed_at_full_strength &= healths.keys()
        for key, health in healths.items():
            if not health.severity.is_problem:
                continue
            if health.available < health.wanted - health.expected or health.health is JobHealth.RESTARTING:
                self._failed_at_full_strength.discard(key)
            else:
                self._failed_at_full_strength.add(key)

    def _is_undecided(self, alert: Alert, healths: conditions.Healths) -> bool:
        """Whether the absence of this alert would not prove that its condition has ended."""
        if self._is_incomplete:
            return True
        subject, _, _ = alert.id.rpartition("/")
        # an unavailable route serves no requests, so its other problems cannot be observed
        if alert.kind == "route" and f"{subject}/unavailable" in self._tracker.alerts:
            return True
        # the connection error behind "unreachable" is forgotten sooner than the failed requests behind "errors"
        if alert.id.endswith("/unreachable") and f"{subject}/errors" in self._tracker.alerts:
            return True
        if not alert.job_id:
            return self._survey.is_undecided(alert)
        key = alert.namespace, alert.job_id
        if self._isolate.is_failing(Subject.job(*key)):
            return True
        health = healths.get(key)
        if health is None or not health.is_undecided:
            return False
        # the instances that serve show whether requests still fail, so a long deployment need not be awaited
        return not (health.available and key in self._failed_at_full_strength)

    def _report_all(self, reported: list[Reported]) -> list[AlertsReport]:
        """One command for each notifier. `reported`: what the notifiers have last said about each alert."""
        notifiers = list(self._context.state.table("notifiers").values())
        self._groupings = {each.name: self._groupings.get(each.name, Grouping()) for each in notifiers}
        last_reports: dict[str, dict[str, Reported]] = {each.name: {} for each in notifiers}
        for row in reported:
            last_reports[row.notifier][row.alert.id] = row
        return [self._report(each, last_reports[each.name]) for each in notifiers]

    def _report(self, notifier: StoredNotifier, last_reports: dict[str, Reported]) -> AlertsReport:
        """The command that forgets a notifier's obsolete records and, if its news is complete, queues a message."""
        state = self._context.state
        tracker = self._tracker
        now_ns = self._tracker.now_ns
        command = AlertsReport(
            time_ns=now_ns, name=notifier.name, forgotten=tuple(tracker.obsolete(notifier, last_reports))
        )
        news, is_more_coming = tracker.news(notifier, last_reports, list(state.table("silences").values()))
        ids = {each.alert.id for each in news}
        firing = (each.alert for each in news if each.alert.status == "firing")
        is_urgent = any(alert.critical and alert.kind == "job" for alert in firing)
        if not self._groupings[notifier.name].is_complete(ids, is_more_coming, now_ns, is_urgent=is_urgent):
            return command
        message = compose(
            state,
            [each.alert for each in news],
            self._context.ids.new(),
            now_ns,
            tracker.day_ns,
            self._isolate,
        )
        brief = tuple(replace(each, alert=replace(each.alert, details=())) for each in news)
        return replace(command, message=message, reported=brief)

    def _derive(self, healths: conditions.Healths) -> Iterator[Alert]:
        """The alerts of all rules. Of two with the same id, the later one counts."""
        state = self._context.state
        clock = self._context.clock
        now_ns = clock.now_ns()
        # a removed server goes on gossiping until it is uninstalled
        removed = {row.server_id for row in state.table("removed_nodes").values()}
        pool = [each for each in self._pool() if each.record.id not in removed]
        alive = {each.record.name for each in pool if each.status is Status.ALIVE}
        dead = {each.record.name for each in pool if each.status is Status.FAILED} - alive
        members = self._members()
        if dead or any(each.status == "failed" for each in members):
            # a server also counts as alive if the node of the same name still sends heartbeats
            alive |= {node.name for node in state.nodes() if not node.lost and node.restart is None}
        sources: tuple[Callable[[], Iterable[Alert]], ...] = (
            self._survey.alerts,
            lambda: RouteStatus(state, self._routes, clock.wall_ns()).alerts(healths),
            lambda: cluster_conditions.of_servers(members, alive, dead),
            lambda: cluster_conditions.of_quorum(state),
            lambda: cluster_conditions.of_nodes(state, now_ns),
            lambda: cluster_conditions.of_volumes(state, now_ns),
            lambda: cluster_conditions.of_notifiers(state),
            lambda: conditions.of_waits(state, self._waits, now_ns),
            lambda: conditions.of_jobs(state, healths, now_ns, self._isolate),
            lambda: conditions.of_rehearsals(state),
            lambda: conditions.of_databases(state),
            self._failing_sets,
        )
        unseen_runs = partial(self.unseen_runs.alerts, state, healths, now_ns)
        was_incomplete = self._is_incomplete
        self._is_incomplete = False
        for source in (
            *(partial(conditions.without_ad_hoc_jobs, state, each) for each in sources),
            unseen_runs,
        ):
            try:
                yield from source()
            except Exception as error:  # a fault in one rule must not silence the others
                if not was_incomplete:
                    self.log.exception("internal error in a rule for alerts")
                self._is_incomplete = True
                yield cluster_conditions.of_broken_rule(error)
        yield from of_faults(state, (*self._context.faults.current(), *self._survey.faults()))

    def _with_causes(self, alerts: dict[str, Alert], healths: conditions.Healths) -> dict[str, Alert]:
        """The alerts with their direct causes. After a fault they have none, and one more says so."""
        try:
            linked = with_causes(self._context.state, alerts, healths, self._context.clock.now_ns())
        except Exception as error:  # grouping must never silence an alert
            if not self._are_causes_broken:
                self.log.exception("internal error in the rules for the causes of alerts")
            self._are_causes_broken = True
            broken = cluster_conditions.of_broken_rule(error)
            return alerts | {broken.id: broken}
        self._are_causes_broken = False
        return linked

    async def _record_uptime(self) -> None:
        """Record at intervals that the leader can write, so that a gap reveals an outage."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        row = state.table("uptime").get("")
        if self._is_new or row is None or now_ns >= row.alive_ns + UPTIME_NS:
            command = LeaderAlive(
                time_ns=now_ns,
                day_ns=self._context.clock.wall_ns(),
                is_first=self._is_new,
                pending=self._tracker.pending,
                ended=self._tracker.ended,
            )
            await self._context.propose(command)
            self._is_new = False

    def _failing_sets(self) -> list[Alert]:
        """The alerts about the sets of `apply`, cached until a variable changes."""
        state = self._context.state
        index = state.table_index("variables")
        if index != self._set_alerts_index:
            alerts = []
            for sealed in state.variables.below(APPLY_RECORDS):
                # a record that cannot be decrypted must not keep the other alerts back
                with suppress(EncampError):
                    if error := self._encrypter.open(sealed).items.get("error", "").strip():
                        alerts.append(conditions.of_apply_set(sealed.namespace, sealed.path, error))
            self._set_alerts = alerts
            self._set_alerts_index = index
        return self._set_alerts
