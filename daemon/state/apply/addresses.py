"""Apply: the ports of allocations follow their node to its new address. Pure."""

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.node import MOVED_ADDRESSES, PRIVATE_PORTS, Node
from daemon.state import since
from daemon.state.apply.draft import Draft


def follow_addresses(draft: Draft, node: Node) -> None:
    """The node says which address has taken the place of which (daemon/node/addresses.py)."""
    if MOVED_ADDRESSES not in node.attributes or draft.tables.feature_level < since.MOVED_ADDRESSES:
        return
    pairs = (pair.partition("=") for pair in node.attributes[MOVED_ADDRESSES].split(","))
    resources = node.node_resources
    offered = {each.ip for each in resources.networks}
    offered.update(address for each in resources.host_networks.values() for address in each.addresses)
    moved = {old: new for old, _, new in pairs if new in offered}
    for alloc in list(draft.tables.allocs.by_node(node.id)):
        if (resources.host_networks or PRIVATE_PORTS in node.attributes) and _is_mapped_by_cni(draft, alloc):
            continue
        # a lost one may still be revived
        if not alloc.terminal or alloc.is_lost_without_replacement:
            _move_ports(draft, alloc, moved)


def _is_mapped_by_cni(draft: Draft, alloc: Allocation) -> bool:
    """CNI cannot change the address of a mapped port, so such an allocation is only reported as unreachable."""
    job = draft.tables.jobs.get((alloc.namespace, alloc.job_id))
    group = job.group(alloc.task_group) if job is not None else None
    return group is not None and any(network.mode.startswith("cni/") for network in group.networks)


def _move_ports(draft: Draft, before: Allocation, moved: dict[str, str]) -> None:
    shared = before.allocated_resources.shared
    ports = tuple(replace(port, host_ip=moved.get(port.host_ip, port.host_ip)) for port in shared.ports)
    if ports == shared.ports:
        return
    resources = replace(before.allocated_resources, shared=replace(shared, ports=ports))
    draft.change_alloc(before, allocated_resources=resources, tells_node=True)
