"""The controller that follows the alerts, and queues messages about them.

Theory: it polls, because conditions also begin and end with time alone, and so a burst of changes costs it nothing.
Without a notifier it is idle, and the alerts are derived when somebody lists them.
"""

from __future__ import annotations

import asyncio
import heapq
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from math import inf

from msgspec.structs import replace

from daemon.api.diagnosis import Diagnosis
from daemon.findings import Examined
from daemon.model.alert import Alert, Reported, StoredNotifier
from daemon.model.errors import EncampError
from daemon.model.server import ServerHealth
from daemon.server.alerts import conditions
from daemon.server.alerts.messages import compose
from daemon.server.alerts.rules import Grouping, Tracker
from daemon.server.cluster.member import MemberInfo
from daemon.server.context import ServerContext
from daemon.server.controller import Controller
from daemon.server.disruptions.waits import Waits
from daemon.server.ingress.routes import RouteController
from daemon.server.ingress.status import Status as RouteStatus
from daemon.state.changes import Changes
from daemon.state.commands import AlertsReport
from gossip import Status
from plugins.loops import keep_running

#: (id, whether it is that of a server) -> what that agent says about itself.
Examine = Callable[[str, bool], Awaitable[Diagnosis]]

INTERVAL_S, _INTERVAL_MAX_S = 2.0, 15.0
#: how often the servers and some of the nodes are examined, and how long they have to respond.
_SURVEY_S, _SURVEYED_NODES, _EXAMINE_S = 60.0, 200, 3.0


class AlertController(Controller):
    """Decides what is sent; `Deliveries` sends it."""

    topics = ("alerts",)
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
    ) -> None:
        super().__init__(context)
        self._members = members
        self._pool = pool
        self._examine = examine
        self._routes = routes
        self._waits = waits
        self._surveying = asyncio.Lock()
        self.reset()

    def reset(self) -> None:
        """Forget all timers and examinations."""
        self._tracker = Tracker()
        self._groupings: dict[str, Grouping] = {}
        self._surveyed_s = -inf
        #: by (id, is a server): when an agent was last asked, and the alerts from its last response.
        self._asked: dict[tuple[str, bool], float] = {}
        self._of_agents: dict[tuple[str, bool], tuple[Alert, ...]] = {}
        self._surveyed: list[Alert] = []
        #: the names of the agents that have not responded to this leader yet.
        self._unexamined: set[str] = set()

    def observe(self, changes: Changes) -> None:
        """Wake for the first notifier."""
        if not self._groupings and changes.keys_of("notifiers"):
            self.wake()

    async def run(self) -> None:
        """A fault in a rule must not end the server."""
        await keep_running("alerts", super().run)

    async def current(self) -> list[Alert]:
        """The conditions that hold now."""
        await self._survey()
        spans = self._tracker.spans
        found = {
            each.id: each for each in self._derive(self._context.health.jobs()) if each.status == "firing"
        }
        return [
            replace(each, since_ns=spans[id_].alert.since_ns) if id_ in spans else each
            for id_, each in found.items()
        ]

    async def reconcile(self) -> float | None:
        """Queue a message for each notifier whose news is complete."""
        state, clock = self._context.state, self._context.clock
        if not state.table("notifiers"):
            self._tracker, self._groupings = Tracker(), {}
            return None
        await self._survey()
        began_s, healths = clock.mono_s(), self._context.health.jobs()

        def is_undecided(alert: Alert) -> bool:
            if alert.job_id:
                return healths.get((alert.namespace, alert.job_id)) in conditions.UNDECIDED
            names = self._unexamined.intersection(alert.id.split("/"))
            return any(alert.id in conditions.ids_of_agent(name) for name in names)

        reported = list(state.table("reported").values())
        self._tracker.update(self._derive(healths), reported, is_undecided, clock.now_ns(), clock.wall_ns())
        notifiers = list(state.table("notifiers").values())
        self._groupings = {each.name: self._groupings.get(each.name, Grouping()) for each in notifiers}
        said: dict[str, dict[str, Reported]] = {each.name: {} for each in notifiers}
        for row in reported:
            said[row.notifier][row.alert.id] = row
        commands = [self._report(each, said[each.name]) for each in notifiers]
        # in a large cluster, it takes about 2% of the time
        wait_s = min(_INTERVAL_MAX_S, max(INTERVAL_S, 50 * (clock.mono_s() - began_s)))
        for command in commands:
            if command.message or command.forgotten:
                await self._context.propose(replace(command, time_ns=clock.now_ns()))
            if command.message:
                self._groupings[command.name] = Grouping(sent_ns=command.time_ns)
        return wait_s

    def _report(self, notifier: StoredNotifier, said: dict[str, Reported]) -> AlertsReport:
        state, tracker, now_ns = self._context.state, self._tracker, self._tracker.now_ns
        command = AlertsReport(
            time_ns=now_ns, name=notifier.name, forgotten=tuple(tracker.obsolete(notifier, said))
        )
        news, is_more_coming = tracker.news(notifier, said, list(state.table("silences").values()))
        if not self._groupings[notifier.name].is_complete(
            {each.alert.id for each in news}, is_more_coming, now_ns
        ):
            return command
        message = compose(
            state, [each.alert for each in news], self._context.ids.new(), now_ns, tracker.day_ns
        )
        brief = tuple(replace(each, alert=replace(each.alert, details=())) for each in news)
        return replace(command, message=message, reported=brief)

    def _derive(self, healths: conditions.Healths) -> Iterator[Alert]:
        """Of two alerts with the same id, the later one counts."""
        context, members = self._context, self._members()
        dead = {each.record.name for each in self._pool() if each.status is Status.FAILED}
        yield from self._surveyed
        yield from RouteStatus(context.state, self._routes, context.clock.wall_ns()).alerts()
        yield from conditions.of_servers(members, sorted(dead - {each.name for each in members}))
        yield from conditions.of_waits(context.state, self._waits, context.clock.now_ns())
        yield from conditions.of_state(context.state, healths, context.clock.now_ns())

    async def _survey(self) -> None:
        """Check disks, certificates and backups, if that is due. Nodes take turns."""
        state, clock = self._context.state, self._context.clock
        async with self._surveying:
            if clock.mono_s() < self._surveyed_s + _SURVEY_S:
                return
            servers = {(each.id, True): each.name for each in self._members()}
            names = {(each.id, False): each.name for each in state.nodes()} | servers
            self._asked = {key: self._asked.get(key, -inf) for key in names}
            ready = ((each.id, False) for each in state.nodes() if not each.lost)
            chosen = (*servers, *heapq.nsmallest(_SURVEYED_NODES, ready, key=self._asked.__getitem__))
            await asyncio.gather(*(self._ask(*key, names[key]) for key in chosen))
            self._of_agents = {key: found for key, found in self._of_agents.items() if key in names}
            self._unexamined = {name for key, name in names.items() if key not in self._of_agents}
            self._surveyed = [each for found in self._of_agents.values() for each in found]
            self._surveyed += conditions.of_schedules(state, clock.wall_ns())
            self._surveyed_s = clock.mono_s()

    async def _ask(self, id_: str, is_server: bool, name: str) -> None:
        self._asked[id_, is_server] = self._context.clock.mono_s()
        try:
            async with asyncio.timeout(_EXAMINE_S):
                agent = Examined(name, is_server, await self._examine(id_, is_server))
        except (EncampError, TimeoutError) as error:
            # it may be of an older version; if it is down, that is an alert of its own
            self.log.debug("cannot examine %s: %r", name, error)
        else:
            self._of_agents[id_, is_server] = tuple(conditions.of_agent(agent, "" if is_server else id_))
