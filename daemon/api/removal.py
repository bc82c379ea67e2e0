"""Messages about the removal of a machine from the cluster. Pure."""

from daemon.api.access import InCluster, OwnKey, Servers, Target
from daemon.api.base import Answer, Empty, IdQuery, IdWrite, Query
from daemon.api.operation import Kind, Operation
from daemon.api.volume_data import ArrivingTask


class RemovalPlan(Answer, frozen=True, kw_only=True):
    """What is left to do for a machine. Without a node and a server, it has been removed."""

    name: str = ""
    node_id: str = ""
    server_id: str = ""
    is_down: bool = False
    is_leader: bool = False
    is_ingress: bool = False
    #: the servers that stay.
    servers: tuple[str, ...] = ()
    #: some of the nodes that are down, and so do not learn which servers stay.
    absent_nodes: tuple[str, ...] = ()
    #: namespace and id of the jobs that run there, and of those among them that move with their volumes.
    jobs: tuple[tuple[str, str], ...] = ()
    jobs_with_data: tuple[tuple[str, str], ...] = ()
    #: "JOB.GROUP" of the groups with several instances that all stop, because they follow a volume together.
    paused_replicas: tuple[str, ...] = ()
    #: the system, periodic and batch jobs that no other node suits.
    tied_jobs: tuple[tuple[str, str], ...] = ()
    #: the names of the volumes that must move.
    volumes: tuple[str, ...] = ()
    #: the names of the copies that a restore or a move has replaced. Their records end with the node.
    replaced_copies: tuple[str, ...] = ()
    #: data that encamp does not manage. Only the operator knows whether it is needed, or on shared storage.
    data_left: tuple[str, ...] = ()
    #: why it cannot be removed, each with a remedy.
    obstacles: tuple[str, ...] = ()


class WasRemovedRequest(Query, frozen=True, kw_only=True):
    """From a node whose own key is refused, with a new `key`. `node_secret` proves that it is that node."""

    key: str
    node_id: str
    node_secret: str = ""


class WasRemovedResponse(Answer, frozen=True, kw_only=True):
    """False: the cluster may still need its data, because only its key was revoked or its secret is unknown."""

    was_removed: bool = False


class PreflightRequest(Query, frozen=True, kw_only=True):
    """From a server to the node `id`: could it start these tasks?"""

    id: str
    tasks: tuple[ArrivingTask, ...] = ()


class PreflightResponse(Answer, frozen=True, kw_only=True):
    """Why tasks could not start."""

    problems: tuple[str, ...] = ()


# fmt: off
NODE_WAS_REMOVED = Operation(
    "Machine.WasRemoved", WasRemovedRequest, WasRemovedResponse, Kind.LEADER_READ, needs=OwnKey(), http=None)
REMOVAL_PREFLIGHT = Operation(
    "Machine.PreflightRemoval", IdQuery, PreflightResponse, Kind.LEADER_READ,
    needs=InCluster("cluster:manage"), http=None)
DRAIN_PREFLIGHT = Operation(
    "Node.PreflightDrain", IdQuery, PreflightResponse, Kind.LEADER_READ, needs=InCluster("node:write"), http=None)
NODE_PREFLIGHT = Operation(
    "ClientTasks.Preflight", PreflightRequest, PreflightResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
REMOVAL_PLAN = Operation(
    "Machine.PlanRemoval", IdQuery, RemovalPlan, Kind.LEADER_READ, needs=InCluster("cluster:manage"), http=None)
#: forget a machine that has neither work nor data any more. `id`: that of its node or its server.
MACHINE_REMOVE = Operation(
    "Machine.Remove", IdWrite, Empty, Kind.IDEMPOTENT, needs=InCluster("cluster:manage"), http=None)
