"""Says why the reported state of an allocation may no longer be true. Unknown is never healthy. Pure."""

from __future__ import annotations

from daemon.health.deadlines import Deadlines
from daemon.model.base import NS_PER_S
from daemon.model.job import TaskGroup
from daemon.model.node import Node
from daemon.state.state import State

#: an agent that restarts in this time does not put its tasks in doubt.
AGENT_RESTART_NS = 30 * NS_PER_S


def is_doubtful(state: State, node: Node) -> bool:
    """Whether `why_unobserved` needs to be asked about the allocations of the node."""
    is_silent = node.is_absent or node.restart is not None or node.id in state.observations.unheard_nodes
    return is_silent or any(driver.detected and not driver.healthy for driver in node.drivers.values())


def why_unobserved(state: State, node_id: str, group: TaskGroup, deadlines: Deadlines) -> str:
    """The end of a sentence about an allocation of the group on that node; "" if its tasks are being watched."""
    node = state.node(node_id)
    if node is None:
        return "its node is gone"
    if node.is_absent or node.id in state.observations.unheard_nodes:
        return f"node {node.name} does not respond"
    if node.restart is not None and deadlines.has_passed(node.restart.since_ns + AGENT_RESTART_NS):
        return f"the agent of node {node.name} has stopped"
    for task in group.tasks:
        driver = node.drivers.get(task.driver)
        if task.lifecycle is None and driver is not None and not driver.healthy:
            return f"driver {task.driver} is unhealthy on node {node.name}: {driver.health_description}"
    return ""
