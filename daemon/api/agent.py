"""Messages about the agent and the system. Pure."""

from typing import Any

from daemon.api.access import Filtered, InCluster, Servers, Target
from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class AgentSelfResponse(Answer, frozen=True, kw_only=True):
    """The agent that answers: its configuration (secrets blanked) and statistics."""

    #: of a server: `host:port` of its RPC; "" if it listens on its ipc socket only.
    address: str = ""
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
    #: see FileFrame.
    framed: bool = False


class NodeMonitorRequest(MonitorRequest, frozen=True, kw_only=True):
    """A request for the log of a node's agent."""

    id: str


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


class AgentHealthResponse(Answer, frozen=True, kw_only=True):
    """The roles of the agent that answers, and whether its server knows a leader."""

    node_id: str = ""
    #: where it serves the web page; "" if it does not.
    http_url: str = ""
    #: where it serves the HTTP API; a second one is on loopback.
    api_urls: tuple[str, ...] = ()
    server: bool = False
    client: bool = False
    has_leader: bool = False


class SuspendRequest(Query, frozen=True, kw_only=True):
    """Stop all tasks of this agent's node, without the servers, until the agent restarts or this is undone."""

    undo: bool = False


class SuspendResponse(Answer, frozen=True, kw_only=True):
    """`is_over`: all allocations have stopped or have had their time. `running`: those that have not stopped."""

    was_suspended: bool = False
    is_over: bool = False
    running: int = 0


class LeaderResponse(Answer, frozen=True, kw_only=True):
    """Address of the leader, "" when there is none, and those of all servers of the region."""

    leader: str = ""
    peers: tuple[str, ...] = ()


# fmt: off
AGENT_SELF = Operation(
    "Agent.Self", Query, AgentSelfResponse, Kind.READ, served_by="agent",
    needs=InCluster("agent:read"), http="GET /v1/agent/self")
AGENT_HEALTH = Operation(
    "Agent.Health", Query, AgentHealthResponse, Kind.READ, served_by="agent",
    needs=InCluster("status:read"), http="GET /v1/agent/health")
AGENT_MONITOR = Operation(
    "Agent.Monitor", MonitorRequest, Empty, Kind.READ, served_by="agent", is_stream=True,
    needs=InCluster("agent:debug"), http="GET /v1/agent/monitor")
NODE_MONITOR = Operation(
    "Agent.MonitorNode", NodeMonitorRequest, Empty, Kind.READ, served_by="node", is_stream=True,
    needs=InCluster("agent:debug", of=Target("node")), http=None)
AGENT_METRICS = Operation(
    "Agent.Metrics", Query, AgentMetricsResponse, Kind.READ, served_by="agent",
    needs=InCluster("metrics:read"), http="GET /v1/metrics")
AGENT_STACKS = Operation(
    "Agent.Stacks", Query, AgentStacksResponse, Kind.READ, needs=InCluster("agent:debug"), http=None, served_by="agent")
AGENT_SUSPEND = Operation(
    "Agent.SuspendTasks", SuspendRequest, SuspendResponse, Kind.IDEMPOTENT, served_by="agent",
    needs=Servers(), http=None)
EVENT_STREAM = Operation(
    "Event.Stream", EventStreamRequest, Empty, Kind.LOCAL_READ, is_stream=True,
    needs=Filtered("read-job"), http=None)
STATUS_LEADER = Operation(
    "Status.Leader", Query, LeaderResponse, Kind.READ, needs=InCluster("status:read"), http="GET /v1/status/leader")
