"""The nodes and servers of a region, with only their names and addresses. Pure."""

from collections.abc import Iterator

from daemon.model.enums import NodeStatus
from daemon.model.networking.consul import CatalogMember
from daemon.state.state import State


def members_index(state: State) -> int:
    """Log index of the last change of a node or a server. The topic of the servers' table changes with every write."""
    return max([state.table_index("nodes"), *(each.modify_index for each in state.servers())])


def members_of(state: State) -> Iterator[CatalogMember]:
    """The nodes by id, then the servers that other machines can reach."""
    for node in sorted(state.nodes(), key=lambda node: node.id):
        own = (each.ip for each in node.node_resources.networks if each.mode == "host")
        yield CatalogMember(
            id=node.id,
            name=node.name,
            address=next(own, node.attributes.get("unique.network.ip-address", "")),
            datacenter=node.datacenter,
            is_ready=node.status == NodeStatus.READY,
        )
    for server in state.servers():
        host, _, port = server.rpc_address.removeprefix("tcp://").rpartition(":")
        if port.isdecimal():
            yield CatalogMember(
                id=server.id,
                name=server.name,
                address=host.strip("[]"),
                datacenter=server.datacenter,
                rpc_port=int(port),
            )
