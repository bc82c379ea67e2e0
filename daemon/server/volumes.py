"""Decides about dynamic host volumes: which node gets a new one, and what may change in an old one. Pure."""

from __future__ import annotations

from collections import Counter
from pathlib import PurePosixPath

from msgspec.structs import replace

from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.node import Node
from daemon.model.volume import DELETING, MKDIR, PENDING, DynamicVolume, plugin_attribute
from daemon.scheduler.fit.operators import holds
from daemon.scheduler.fit.targets import value_on
from daemon.state.state import State


class VolumesByNode:
    """An index, which is made again after a change of volumes: nodes ask much more often."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._made_at = (-1, -1)
        self._found: dict[str, list[DynamicVolume]] = {}

    def of(self, node_id: str) -> tuple[DynamicVolume, ...]:
        now = (self._state.table_index("volumes"), self._state.restored_index)
        if now != self._made_at:
            self._made_at, self._found = now, {}
            for volume in self._state.volumes.all():
                self._found.setdefault(volume.node_id, []).append(volume)
        return tuple(self._found.get(node_id, ()))


def placed(state: State, wanted: DynamicVolume) -> DynamicVolume:
    """The record of a new volume, on the suitable node with the fewest volumes. Raises: Conflict."""
    others = VolumesByNode(state)
    nodes = [node for node in state.nodes() if wanted.node_id in ("", node.id)]
    reasons = {node.id: _why_not(node, wanted, others.of(node.id)) for node in nodes}
    good = [node for node in nodes if not reasons[node.id]]
    if not good:
        counts = Counter(reasons.values()).most_common(5)
        why = "; ".join(f"{reason} ({count} of {len(nodes)} nodes)" for reason, count in counts)
        raise Conflict(f'no node can take volume "{wanted.name}": {why or "the cluster has no nodes"}')
    node = min(good, key=lambda node: (len(others.of(node.id)), node.id))
    return replace(
        wanted, node_id=node.id, node_pool=node.node_pool, state=PENDING, revision=1, modify_index=0
    )


def _why_not(node: Node, wanted: DynamicVolume, others: tuple[DynamicVolume, ...]) -> str:
    # an operator who names a node may want to prepare it before it takes work
    if not (node.status == NodeStatus.READY if wanted.node_id else node.ready):
        return "its disk is full" if node.serving and node.disk_problem else "it is not ready"
    pool = wanted.node_pool or ("all" if wanted.node_id else "default")
    if pool not in ("all", node.node_pool):
        return f'it is not in node pool "{pool}"'
    if plugin_attribute(MKDIR) not in node.attributes:
        return "its agent is too old for dynamic volumes"
    if wanted.plugin_id and plugin_attribute(wanted.plugin_id) not in node.attributes:
        return f'it has no plugin "{wanted.plugin_id}"'
    for each in wanted.constraints:
        if not holds(each.operand, value_on(node, each.l_target), value_on(node, each.r_target)):
            return f"it does not meet the constraint {each}"
    if wanted.name in (
        *node.host_volumes,
        *(each.name for each in others if each.namespace == wanted.namespace),
    ):
        return "it has a volume of that name, which only a file with its id changes"
    paths = (*(each.host_path for each in others), *(each.path for each in node.host_volumes.values()))
    # tasks with the outer volume could replace the inner one by a link to any directory
    nested = next((path for path in paths if _is_nested(path, wanted.host_path)), "")
    return f"it has a volume at {nested}, and one cannot be inside another" if nested else ""


def _is_nested(one: str, other: str) -> bool:
    first, second = PurePosixPath(one), PurePosixPath(other)
    return first in second.parents or second in first.parents


def changed(stored: DynamicVolume, wanted: DynamicVolume) -> DynamicVolume:
    """The next revision of a volume. Raises: InvalidInput, Conflict."""
    if stored.state == DELETING:
        raise Conflict(f'volume "{stored.name}" is being deleted')
    for key in ("name", "plugin_id", "node_id", "node_pool", "host_path"):
        old, new = getattr(stored, key), getattr(wanted, key)
        if old != new and (new or key == "plugin_id") and (key, new) != ("node_pool", "all"):
            raise InvalidInput(
                f'{key} of volume {stored.id} is "{old}" and cannot change; create another volume'
            )
    if 0 < wanted.requested_capacity_max_bytes < stored.capacity_bytes:
        raise InvalidInput(
            f"capacity_max is below the {stored.capacity_bytes} bytes of the volume, which cannot shrink"
        )
    return replace(
        wanted,
        node_id=stored.node_id,
        node_pool=stored.node_pool,
        host_path=stored.host_path,
        capacity_bytes=wanted.capacity_bytes or stored.capacity_bytes,
        state=PENDING,
        revision=stored.revision + 1,
        modify_index=stored.modify_index,
    )


def out_of_reach(state: State, volume: DynamicVolume) -> str:
    """Why the volume's node can do nothing for it; "" when it can."""
    node = state.node(volume.node_id)
    if node is None:
        return "its node is gone"
    return "" if node.status == NodeStatus.READY else f"its node {node.name} is {node.status}"
