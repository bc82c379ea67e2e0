"""Messages about the removal of a machine from the cluster. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Empty, IdQuery, Write
from daemon.api.operation import Kind, Operation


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
    #: namespace and id of the jobs that run there, and of those among them that move with their volumes.
    jobs: tuple[tuple[str, str], ...] = ()
    jobs_with_data: tuple[tuple[str, str], ...] = ()
    #: the names of the volumes that must move.
    volumes: tuple[str, ...] = ()
    #: data that encamp does not manage. Only the operator knows whether it is needed, or on shared storage.
    data_left: tuple[str, ...] = ()
    #: why it cannot be removed, each with a remedy.
    obstacles: tuple[str, ...] = ()


class RemoveRequest(Write, frozen=True, kw_only=True):
    """Forget a machine that has neither work nor data any more. `id`: that of its node or its server."""

    id: str


# fmt: off
REMOVAL_PLAN = Operation(
    "Machine.PlanRemoval", IdQuery, RemovalPlan, Kind.LEADER_READ, needs=InCluster("cluster:manage"), http=None)
MACHINE_REMOVE = Operation(
    "Machine.Remove", RemoveRequest, Empty, Kind.IDEMPOTENT, needs=InCluster("cluster:manage"), http=None)
