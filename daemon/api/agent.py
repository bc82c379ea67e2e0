"""Messages about the agent and the system. Pure."""

from __future__ import annotations

from typing import Any

from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import operation
from daemon.model.base import Wire


class AgentSelfResponse(Answer, frozen=True, kw_only=True):
    """The agent that answers: its configuration (secrets blanked) and statistics."""

    name: str = ""
    region: str = "global"
    datacenter: str = "dc1"
    version: str = ""
    node_id: str = ""
    server: bool = False
    client: bool = False
    config: dict[str, Any] = {}
    stats: dict[str, dict[str, Any]] = {}


class MonitorRequest(Query, frozen=True, kw_only=True):
    """The agent's live log, from `log_level` upwards."""

    log_level: str = "INFO"
    log_json: bool = False
    #: begin with all recent lines that the agent still has, instead of the last few.
    recent: bool = False


class EventStreamRequest(Query, frozen=True, kw_only=True):
    """Changes of the state from `index` on; `topics` as `Topic` or `Topic:key`."""

    topics: tuple[str, ...] = ()
    index: int = 0


class Figure(Wire, frozen=True, kw_only=True):
    """The value of one metric, for one set of labels."""

    name: str
    value: float = 0.0
    labels: dict[str, str] = {}


class AgentMetricsResponse(Answer, frozen=True, kw_only=True):
    """All metrics of the agent that answers."""

    timestamp_ns: int = 0
    figures: tuple[Figure, ...] = ()


class AgentStacksResponse(Answer, frozen=True, kw_only=True):
    """What the agent is doing, as text: the stacks of its threads and tasks."""

    text: str = ""


class LeaderResponse(Answer, frozen=True, kw_only=True):
    """Address of the leader, "" when there is none."""

    leader: str = ""


AGENT_SELF = operation("Agent.Self", Query, AgentSelfResponse, target="agent")
AGENT_MONITOR = operation("Agent.Monitor", MonitorRequest, Empty, target="agent", stream=True)
AGENT_METRICS = operation("Agent.Metrics", Query, AgentMetricsResponse, target="agent")
AGENT_STACKS = operation("Agent.Stacks", Query, AgentStacksResponse, target="agent")
EVENT_STREAM = operation("Event.Stream", EventStreamRequest, Empty, stream=True)
STATUS_LEADER = operation("Status.Leader", Query, LeaderResponse)
