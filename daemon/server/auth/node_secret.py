"""A node proves its identity with the secret from its first registration. Pure."""

import hmac

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.errors import NotFound, PermissionDenied, Unavailable
from daemon.model.job import Task
from daemon.model.levels import too_old
from daemon.model.node import Node
from daemon.rpc.dispatch import require
from daemon.state.state import State


def authenticate(state: State, node_id: str, secret_id: str) -> Node:
    """Like `identify`, if its agent is not too old. Raises: NotFound, PermissionDenied, Unavailable.

    Such an agent gets what a node without servers gets: it keeps its tasks, and learns of no new ones. An upgraded
    agent tries again, and has registered by then.
    """
    node = identify(state, node_id, secret_id)
    if node.is_too_old:
        raise Unavailable(too_old(f"node {node.name}", node.version))
    return node


def identify(state: State, node_id: str, secret_id: str) -> Node:
    """The node, if this is its secret and its key allows its pool. Raises: NotFound, PermissionDenied."""
    node = check_secret(state, node_id, secret_id)
    if why := state.scopes.node_refusal(node.id, node.node_pool):
        raise PermissionDenied(why)
    return node


def check_secret(state: State, node_id: str, secret_id: str) -> Node:
    """The node, if this is its secret. The comparison takes the same time for every secret.

    Raises: NotFound, PermissionDenied.
    """
    node = state.node(require(node_id, "a node id"))
    if node is None:
        raise NotFound(f"node not found: {node_id!r}; it has to register first")
    if not hmac.compare_digest(node.secret_id.encode(), secret_id.encode()):
        raise PermissionDenied(
            f"the secret does not match node {node_id}; was its data_dir copied or restored?"
        )
    return node


def runs_on(alloc: Allocation, node_id: str) -> bool:
    """Whether the node may still run tasks of the allocation. It does after the allocation was told to stop, or was
    lost: until their `shutdown_delay` is over, and as `poststop` tasks."""
    if alloc.client_status == ClientStatus.LOST:
        is_live = any(each.state != TaskStateName.DEAD for each in alloc.task_states.values())
    else:
        is_live = not alloc.client_terminal
    return alloc.node_id == node_id and is_live


def own_alloc(state: State, node_id: str, secret_id: str, alloc_id: str) -> Allocation:
    """The allocation, if the node with this secret runs it now. Raises: NotFound, PermissionDenied."""
    authenticate(state, node_id, secret_id)
    alloc = state.alloc(alloc_id)
    if alloc is None or not runs_on(alloc, node_id):
        raise PermissionDenied(f"node {node_id} does not run allocation {alloc_id!r}")
    return alloc


def task_of(state: State, alloc: Allocation, name: str) -> Task:
    """A task as the allocation's version of its job defines it. Raises: NotFound."""
    group = state.volumes.group_of(alloc)
    task = group.task(name) if group is not None else None
    if task is None:
        raise NotFound(f"allocation {alloc.id} has no task {name!r}")
    return task
