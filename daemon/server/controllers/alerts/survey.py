"""Asks the agents how they are, once a minute, and keeps the alerts that are too costly to derive in each pass.

Theory: an agent that keeps crashing is rarely up when its turn comes. So one that was away then, or has just started,
is asked again in the next passes, until it has responded.
"""

import asyncio
import heapq
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import chain, islice
from math import inf
from typing import NamedTuple

from daemon.api.diagnosis import Diagnosis
from daemon.health.facts import Examined
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, Unavailable
from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.fault import Fault
from daemon.model.node import Node
from daemon.model.server import ServerHealth
from daemon.server.context import ServerContext
from daemon.server.controllers.alerts import cluster_conditions
from daemon.state.state import State

log = logging.getLogger("encamp.alerts")

#: (id, whether it is that of a server) -> what that agent says about itself.
Examine = Callable[[str, bool], Awaitable[Diagnosis]]

#: how often the servers and some of the nodes are examined, and how long they have to respond.
_SURVEY_S, _SURVEYED_NODES, _EXAMINE_S = 60.0, 200, 3.0
#: an agent is reported when it has missed so many examinations in a row.
_MISSES_MAX = 3
#: the least time between two rounds for the agents that were missed, and in how many rounds one is asked.
FOLLOW_UP_S, _FOLLOW_UPS_MAX = 1.0, 30


class _Agent(NamedTuple):
    id: str
    is_server: bool

    @property
    def node_id(self) -> str:
        return "" if self.is_server else self.id


def _is_up(node: Node) -> bool:
    return not node.lost and node.restart is None


def _reported_tokens(state: State) -> dict[str, int]:
    """By accessor: when the reported alert about a token began.

    A new leader takes this as the token's last use, because the server that saw the real use may be gone.
    """
    alerts = (row.alert for row in state.table("reported").values())
    since_ns = {alert.id: alert.since_ns for alert in alerts if alert.id.startswith("cluster/token/")}
    if not since_ns:
        return {}
    used_ns = {}
    for token in state.acl.tokens.values():
        alert_id = f"cluster/token/{token.accessor_id[:8]}"
        if alert_id in since_ns:
            used_ns[token.accessor_id] = since_ns[alert_id]
    return used_ns


class Survey:
    """One for each leadership."""

    def __init__(
        self, context: ServerContext, members: Callable[[], Sequence[ServerHealth]], examine: Examine
    ) -> None:
        self._context = context
        self._members = members
        self._examine = examine
        self._lock = asyncio.Lock()
        self._due_s = -inf
        self._asked_s: dict[_Agent, float] = {}
        self._misses: Counter[_Agent] = Counter()
        #: the alerts from the last response of each agent, and about its silence since.
        self._of_agents: dict[_Agent, tuple[Alert, ...]] = {}
        self._of_silence: dict[_Agent, tuple[Alert, ...]] = {}
        self._faults: dict[_Agent, tuple[Fault, ...]] = {}
        #: by accessor: when a token that expires was last presented to any server.
        self._token_use = _reported_tokens(context.state)
        #: the names of the agents that have not responded to this leader yet.
        self._unexamined: set[str] = set()
        self._alerts: list[Alert] = []
        #: the agents that are asked again before their next turn, and how often at most.
        self._missed: dict[_Agent, int] = {}
        self._follow_up_s = -inf
        self._run_ids: dict[_Agent, str] = {}
        #: by name: when an agent's crashes no longer count as a loop, even if it never responds again.
        self._loop_ends_s: dict[str, float] = {}

    def note_run(self, node_id: str, run_id: str) -> bool:
        """Returns whether this run of a node's agent is new, and so has to be examined."""
        agent = _Agent(node_id, is_server=False)
        if self._run_ids.get(agent) == run_id:
            return False
        self._run_ids[agent] = run_id
        self._missed[agent] = _FOLLOW_UPS_MAX
        return True

    def alerts(self) -> Iterator[Alert]:
        now_s = self._context.clock.mono_s()
        for alert in self._alerts:
            if not alert.is_crash_loop or now_s < self._loop_ends_s.get(alert.machine, inf):
                yield alert
        yield from cluster_conditions.of_tokens(
            self._context.state, self._token_use, self._context.clock.wall_ns()
        )

    def faults(self) -> Iterator[Fault]:
        """The faults in the last responses of the other agents."""
        return chain.from_iterable(self._faults.values())

    def is_undecided(self, alert: Alert) -> bool:
        """Whether the alert comes from the diagnosis of an agent that has not responded to this leader yet."""
        names = self._unexamined.intersection(alert.id.split("/"))
        return any(alert.id in cluster_conditions.ids_of_agent(name) for name in names)

    async def refresh(self) -> None:
        """Examine the servers and the nodes whose turn it is, if that is due, or else those that were missed."""
        state = self._context.state
        clock = self._context.clock
        await self.follow_up()
        async with self._lock:
            if clock.mono_s() < self._due_s:
                return
            members = self._members()
            names = self._names()
            self._asked_s = {agent: self._asked_s.get(agent, -inf) for agent in names}

            servers = [_Agent(member.id, is_server=True) for member in members if member.status != "failed"]
            nodes = [_Agent(node.id, is_server=False) for node in state.nodes() if _is_up(node)]
            failed = (_Agent(member.id, is_server=True) for member in members if member.status == "failed")
            self._missed = {agent: count for agent, count in self._missed.items() if agent in names}
            self._missed |= dict.fromkeys(failed, _FOLLOW_UPS_MAX)
            longest_unasked = heapq.nsmallest(_SURVEYED_NODES, nodes, key=lambda agent: self._asked_s[agent])
            await asyncio.gather(*(self._ask(agent, names[agent]) for agent in (*servers, *longest_unasked)))

            for agent in self._misses.keys() - {*servers, *nodes}:
                self._forget_silence(agent)
            self._collect_alerts(names)
            self._due_s = clock.mono_s() + _SURVEY_S

    async def follow_up(self) -> None:
        """Examine the agents that were missed, and seem to be up now."""
        clock = self._context.clock
        async with self._lock:
            if clock.mono_s() < self._follow_up_s:
                return
            agents = list(islice(filter(self._may_be_up, self._missed), _SURVEYED_NODES))
            if not agents:
                return
            names = self._names()
            await asyncio.gather(*(self._ask(agent, names[agent]) for agent in agents))
            self._collect_alerts(names)
            self._follow_up_s = clock.mono_s() + FOLLOW_UP_S

    @property
    def has_follow_ups(self) -> bool:
        return any(map(self._may_be_up, self._missed))

    def _may_be_up(self, agent: _Agent) -> bool:
        if agent.is_server:
            return any(each.id == agent.id and each.status != "failed" for each in self._members())
        node = self._context.state.node(agent.id)
        return node is not None and _is_up(node)

    def _names(self) -> dict[_Agent, str]:
        """Of all current agents."""
        nodes = (node for node in self._context.state.nodes() if not (node.lost and node.is_retired))
        names = {_Agent(node.id, is_server=False): node.name for node in nodes}
        return names | {_Agent(member.id, is_server=True): member.name for member in self._members()}

    def _collect_alerts(self, names: dict[_Agent, str]) -> None:
        """Forget the agents and tokens that are gone, and list the alerts anew. `names`: of all current agents."""
        state = self._context.state
        current = set(names.values())
        self._run_ids = {agent: id_ for agent, id_ in self._run_ids.items() if agent in names}
        self._of_agents = {agent: alerts for agent, alerts in self._of_agents.items() if agent in names}
        self._faults = {agent: faults for agent, faults in self._faults.items() if agent in names}
        self._token_use = {id_: at_ns for id_, at_ns in self._token_use.items() if id_ in state.acl.tokens}
        self._unexamined = {name for agent, name in names.items() if agent not in self._of_agents}
        self._loop_ends_s = {name: at_s for name, at_s in self._loop_ends_s.items() if name in current}
        self._alerts = []
        for alerts in (*self._of_agents.values(), *self._of_silence.values()):
            self._alerts += alerts
        self._alerts += cluster_conditions.of_schedules(state, self._context.clock.wall_ns())

    async def _ask(self, agent: _Agent, name: str) -> None:
        """Examine one agent, and keep the alerts about its diagnosis or its silence."""
        clock = self._context.clock
        self._asked_s[agent] = clock.mono_s()
        follow_ups = self._missed.pop(agent, _FOLLOW_UPS_MAX) - 1
        asked_ns = clock.wall_ns()
        try:
            async with asyncio.timeout(_EXAMINE_S):
                diagnosis = await self._examine(agent.id, agent.is_server)
        except TimeoutError:
            self._misses[agent] += 1
            if self._misses[agent] >= _MISSES_MAX:
                why = f"it has not responded within {_EXAMINE_S:g} s"
                self._of_silence[agent] = tuple(cluster_conditions.of_unresponsive(name, agent.node_id, why))
            return
        except EncampError as error:
            # if the agent is down, another alert reports that
            log.debug("cannot examine %s: %r", name, error)
            if follow_ups and isinstance(error, Unavailable):
                self._missed[agent] = follow_ups
            return
        self._forget_silence(agent)
        # the agent has read its clock between the request and the response, so any time in that range is correct
        nearest_correct_ns = min(max(diagnosis.wall_ns, asked_ns), clock.wall_ns())
        ahead_ns = diagnosis.wall_ns - nearest_correct_ns
        examined = Examined(name, agent.is_server, diagnosis, ahead_ns / NS_PER_S)
        self._of_agents[agent] = tuple(cluster_conditions.of_agent(examined, agent.node_id))
        self._faults[agent] = tuple(each for each in diagnosis.faults if self._may_report(agent, each))
        if looping_for_ns := diagnosis.crashes.looping_for_ns(diagnosis.wall_ns):
            self._loop_ends_s[name] = clock.mono_s() + looping_for_ns / NS_PER_S
        if agent.is_server:
            for accessor, used_ns in diagnosis.token_use.items():
                self._token_use[accessor] = max(used_ns, self._token_use.get(accessor, 0))

    def _may_report(self, agent: _Agent, fault: Fault) -> bool:
        """A node speaks only for its own allocations."""
        if agent.is_server:
            return True
        alloc = self._context.state.alloc(fault.subject.id)
        return fault.subject.kind == "allocation" and alloc is not None and alloc.node_id == agent.id

    def _forget_silence(self, agent: _Agent) -> None:
        self._misses.pop(agent, None)
        self._of_silence.pop(agent, None)
