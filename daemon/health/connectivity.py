"""Finds an instance that works, but cannot reach an upstream or another instance, or cannot be reached. Pure."""

from daemon.health.deadlines import Deadlines
from daemon.model.base import NS_PER_S
from daemon.model.job import Job, TaskGroup
from daemon.model.node import (
    BRIDGE_BLOCKED,
    ENGINE_BLOCKED,
    MESH_FAILING,
    PRIVATE_NETWORK_BLOCKED,
    failing_upstream,
)
from daemon.state.state import State

_RECHECK_NS = 10 * NS_PER_S


def blocked_ports(state: State, job: Job) -> str:
    """A clause about them, or "". Routes and the mesh are judged by their traffic."""
    groups = [group for group in job.task_groups if not (group.routed or group.connects)]
    bridged = {group.name for group in groups if _maps_ports(group)}
    in_engine = {group.name for group in groups if group.networks and group.uses_default_engine_network}
    if not bridged and not in_engine:
        return ""
    for alloc in state.alloc_outlines(*job.key):
        node = state.node(alloc.node_id)
        if node is None or alloc.terminal:
            continue
        if alloc.task_group in bridged and (cause := node.attributes.get(BRIDGE_BLOCKED)):
            return f"no packets of other machines reach its ports on {node.name}: {cause}"
        if alloc.task_group in in_engine and (cause := node.attributes.get(ENGINE_BLOCKED)):
            return f"on {node.name}, {cause}"
    return ""


def _maps_ports(group: TaskGroup) -> bool:
    bridged = (network for network in group.networks if network.is_bridged)
    return any(not port.loopback for each in bridged for port in (*each.reserved_ports, *each.dynamic_ports))


def broken_pair(state: State, job: Job) -> str:
    """A clause about allocations that the private network does not connect, or ""."""
    groups = {group.name for group in job.task_groups if group.uses_private_network}
    if not groups:
        return ""
    allocs = (alloc for alloc in state.alloc_outlines(*job.key) if not alloc.terminal)
    node_ids = sorted({alloc.node_id for alloc in allocs if alloc.task_group in groups})
    # the instances on a lost node are missing, which says more
    nodes = {node.id: node for node in map(state.node, node_ids) if node is not None and not node.lost}
    for node in nodes.values():
        cause = node.attributes.get(PRIVATE_NETWORK_BLOCKED)
        if cause and not node.unreachable_peers:
            return f"on node {node.name}, {cause}"
        for peer_id in node.unreachable_peers:
            if peer_id in nodes:
                return (
                    f"its allocations on {node.name} and {nodes[peer_id].name} do not reach each other "
                    "(`encamp cluster network status` says why)"
                )
    return ""


def upstream_problem(state: State, job: Job, deadlines: Deadlines) -> str:
    """A clause about it, or ""."""
    if not any(group.connects for group in job.task_groups):
        return ""
    for alloc in state.alloc_outlines(*job.key):
        node, group = state.node(alloc.node_id), job.group(alloc.task_group)
        if node is None or group is None or alloc.terminal or MESH_FAILING not in node.attributes:
            continue
        failing = node.attributes[MESH_FAILING].split(",")
        for port, (namespace, name) in _destinations(job, group).items():
            if failing_upstream(alloc.id, port, has_instances=True) in failing:
                return f"its connections from {node.name} to {name} fail (`encamp connect status` says why)"
            # the jobs of other namespaces are not to be disclosed, and only nodes know interpolated names
            is_known = namespace == job.namespace and "${" not in name
            if is_known and failing_upstream(alloc.id, port, has_instances=False) in failing:
                deadlines.check_again_in(_RECHECK_NS)
                if not _is_offered(state, namespace, name):
                    return f"its connections to {name} fail, because no job runs that service"
    return ""


def _destinations(job: Job, group: TaskGroup) -> dict[int, tuple[str, str]]:
    """By local port: the namespace and the name."""
    return {
        upstream.local_bind_port: (upstream.destination_namespace or job.namespace, upstream.destination_name)
        for _, connect in group.connects
        for upstream in connect.upstreams
    }


def _is_offered(state: State, namespace: str, name: str) -> bool:
    """The health of that job then says whether the service's absence is planned."""
    groups = (
        group for job in state.jobs(namespace) if not job.stop for group in job.task_groups if group.count
    )
    return any(
        service.name == name or "${" in service.name for group in groups for service in group.all_services
    )
