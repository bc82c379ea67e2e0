"""The list of nodes. It is apart from nodes.py, so that `node status` starts without the structs of jobs. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.node import DrainMetadata, DriverInfo, HostVolume, Node


class NodeStub(Wire, frozen=True, kw_only=True):
    """A node in a list."""

    id: str
    name: str
    datacenter: str
    node_class: str
    node_pool: str
    address: str = ""
    version: str = ""
    drain: bool = False
    scheduling_eligibility: str = "eligible"
    #: why the node takes no new work although it is eligible.
    quarantine: str = ""
    disk_problem: str = ""
    network_problem: str = ""
    is_network_problem_private: bool = False
    status: str = ""
    status_description: str = ""
    drivers: dict[str, DriverInfo] = {}
    host_volumes: dict[str, HostVolume] = {}
    last_drain: DrainMetadata | None = None
    create_index: int = 0
    modify_index: int = 0


def node_stub(node: Node) -> NodeStub:
    """A node as lists show it."""
    return NodeStub(
        id=node.id,
        name=node.name,
        datacenter=node.datacenter,
        node_class=node.node_class,
        node_pool=node.node_pool,
        address=node.attributes.get("unique.network.ip-address", ""),
        version=node.version,
        drain=node.drain_strategy is not None,
        scheduling_eligibility=node.scheduling_eligibility.value,
        quarantine=node.quarantine.reason if node.quarantine is not None and node.quarantined else "",
        disk_problem=node.disk_problem,
        network_problem=node.network_problem,
        is_network_problem_private=node.is_network_problem_private,
        status=node.status.value,
        status_description=node.status_description,
        drivers=node.drivers,
        host_volumes=node.host_volumes,
        last_drain=node.last_drain,
        create_index=node.create_index,
        modify_index=node.modify_index,
    )


class NodeListRequest(Query, frozen=True, kw_only=True):
    """List nodes. `whole`: their whole records, instead of stubs."""

    whole: bool = False


class NodeListResponse(Answer, frozen=True, kw_only=True):
    """Nodes, ordered by id."""

    nodes: tuple[NodeStub, ...] = ()
    #: their secrets are blanked.
    whole: tuple[Node, ...] = ()


# fmt: off
NODE_LIST = Operation(
    "Node.List", NodeListRequest, NodeListResponse, Kind.READ, needs=InCluster("node:read"), http="GET /v1/nodes")
# fmt: on
