"""Says why the reported state of an allocation may no longer be true. Unknown is never healthy. Pure."""

from daemon.health.deadlines import Deadlines
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.job import TaskGroup
from daemon.model.node import (
    BRIDGE_BLOCKED,
    CUT_OFF,
    CUT_OFF_CAUSE,
    ENGINE_BLOCKED,
    LOST_ADDRESSES,
    MESH_FAILING,
    MESH_PROBLEM,
    PRIVATE_NETWORK_BLOCKED,
    VOLUME_PROBLEM,
    Node,
)
from daemon.model.storage.volume import source_of
from daemon.state.state import State

#: an agent that restarts in this time does not put its tasks in doubt.
AGENT_RESTART_NS = 30 * NS_PER_S
#: the beginnings and the end of the attributes in which a node reports problems of its allocations.
_PROBLEMS = (
    BRIDGE_BLOCKED,
    CUT_OFF,
    ENGINE_BLOCKED,
    LOST_ADDRESSES,
    MESH_PROBLEM,
    MESH_FAILING,
    PRIVATE_NETWORK_BLOCKED,
    VOLUME_PROBLEM,
)
_PAUSED = ".paused"


def is_doubtful(state: State, node: Node) -> bool:
    """Whether `why_in_doubt` needs to be asked about the allocations of the node."""
    is_silent = node.is_absent or node.restart is not None or node.id in state.unheard_nodes
    has_problem = any(name.startswith(_PROBLEMS) or name.endswith(_PAUSED) for name in node.attributes)
    return (
        is_silent
        or has_problem
        or any(driver.detected and not driver.healthy for driver in node.drivers.values())
    )


def why_in_doubt(state: State, alloc: AllocOutline, group: TaskGroup, deadlines: Deadlines) -> str:
    """The end of a sentence about it; "" if its tasks are being watched, and nothing keeps their clients away."""
    node = state.node(alloc.node_id)
    if node is None:
        return "its node is gone"
    if node.is_absent or node.id in state.unheard_nodes:
        return f"node {node.name} does not respond"
    if node.restart is not None and deadlines.has_passed(node.restart.since_ns + AGENT_RESTART_NS):
        return f"the agent of node {node.name} has stopped"
    for task in group.tasks:
        driver = node.drivers.get(task.driver)
        if task.lifecycle is None and driver is not None and not driver.healthy:
            return f"driver {task.driver} is unhealthy on node {node.name}: {driver.health_description}"
        if alloc.id in node.attributes.get(f"unique.driver.{task.driver}{_PAUSED}", ""):
            return "one of its containers is paused"
    if alloc.id in node.attributes.get(CUT_OFF, ""):
        return f"on node {node.name}, {node.attributes.get(CUT_OFF_CAUSE, 'it is cut off')}"
    if MESH_PROBLEM in node.attributes and group.connects:
        return f"on node {node.name}, {node.attributes[MESH_PROBLEM]}"
    if lost := node.attributes.get(LOST_ADDRESSES):
        for port in state.whole_alloc(alloc).allocated_resources.shared.ports:
            if port.host_ip in lost.split(","):
                return f"node {node.name} no longer has the address {port.host_ip} of its ports"
    return _unwritable_volume(state, node, alloc, group) if group.volumes else ""


def _unwritable_volume(state: State, node: Node, alloc: AllocOutline, group: TaskGroup) -> str:
    for request in group.volumes.values():
        name = source_of(request, state.whole_alloc(alloc).index if request.per_alloc else 0)
        static = node.host_volumes.get(name)
        dynamic = state.table("volumes").get((alloc.namespace, name, node.id))
        path = dynamic.host_path if dynamic else ""
        problem = node.attributes.get(VOLUME_PROBLEM + (static.path if static else path))
        if problem and not request.read_only:
            return f"its volume {name} cannot be written: {problem}"
    return ""
