"""Decides about dynamic host volumes: which node gets a new one, and what may change in an old one. Pure."""

from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from msgspec.structs import replace

from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.node import BEHIND_NAT, PRIVATE_NETWORK_PROBLEM, Node
from daemon.model.resources import PRIVATE_MODE
from daemon.model.scopes import DEFAULT
from daemon.model.storage.volume import (
    DELETING,
    MKDIR,
    PENDING,
    READY,
    Adoption,
    DynamicVolume,
    node_changes,
    plugin_attribute,
)
from daemon.scheduler.fit.nat import names_its_nodes
from daemon.scheduler.fit.node_values import value_on
from daemon.scheduler.fit.operators import holds
from daemon.state.state import State

#: as lists show ids. A name such as `db` must not stand for another volume whose id begins with it.
_ID_MIN = 8


class VolumesByNode:
    """An index, which is made again after a change of volumes: nodes ask much more often."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._made_at = (-1, -1)
        self._found: dict[str, list[DynamicVolume]] = {}

    def of(self, node_id: str) -> tuple[DynamicVolume, ...]:
        now = (self._state.table_index("volumes"), self._state.restored_index)
        if now != self._made_at:
            self._made_at = now
            self._found = {}
            for volume in self._state.volumes.all():
                self._found.setdefault(volume.node_id, []).append(volume)
        return tuple(self._found.get(node_id, ()))


def placed(
    state: State,
    wanted: DynamicVolume,
    *,
    may_choose: bool = True,
    is_private: bool = False,
    planned: Sequence[DynamicVolume] = (),
    unfit: Mapping[str, str] = frozendict(),
) -> DynamicVolume:
    """The record of a new volume, on the suitable node with the fewest volumes. Raises: Conflict.

    `is_private`: it is for groups in the private network. `planned`: volumes that count as if they existed.
    `unfit`: by the id of a node, why it cannot take the volume although its record suits.
    """
    others = VolumesByNode(state)
    nodes = [node for node in state.nodes() if wanted.node_id in ("", node.id)]
    reasons = {node.id: why_not(node, wanted, others.of(node.id)) for node in nodes}
    if is_private and not wanted.node_id:
        reasons = {node.id: reasons[node.id] or _why_not_private(node, wanted) for node in nodes}
    reasons |= {each.node_id: "it gets another of that name" for each in planned if each.name == wanted.name}
    reasons |= unfit
    good = [node for node in nodes if not reasons[node.id]]
    if not good:
        counts = Counter(reasons.values()).most_common(5)
        why = "; ".join(f"{reason} ({count} of {len(nodes)} nodes)" for reason, count in counts)
        raise Conflict(f'no node can take volume "{wanted.name}": {why or "the cluster has no nodes"}')
    if len(good) > 1 and not may_choose:
        raise Conflict(
            "several nodes could have the project's folder; name one with `x-encamp: {node: NAME}`"
        )
    more = Counter(volume.node_id for volume in planned)
    node = min(good, key=lambda node: (is_remote(node), len(others.of(node.id)) + more[node.id], node.id))
    record = replace(
        wanted, node_id=node.id, node_pool=node.node_pool, state=PENDING, revision=1, modify_index=0
    )
    return replace(record, adoption=Adoption.ANY) if lacks_identity(record) else record


def require_new_name(state: State, wanted: DynamicVolume) -> None:
    """A job might get the new, empty volume in place of the one with its data. Raises: Conflict."""
    for other in state.volumes.all():
        if (other.namespace, other.name) == (wanted.namespace, wanted.name) and other.state != DELETING:
            raise Conflict(
                f'the volume "{other.name}" exists already; `-id {other.id[:_ID_MIN]}` changes it. For another, empty '
                "one of that name on another node, set `node_id`, or add -another"
            )


def is_remote(node: Node) -> bool:
    """Whether others may not reach it. Data stays where it is put, so such a node gets it last."""
    return BEHIND_NAT in node.attributes or PRIVATE_NETWORK_PROBLEM in node.attributes


def _why_not_private(node: Node, wanted: DynamicVolume) -> str:
    if all(network.mode != PRIVATE_MODE for network in node.node_resources.networks):
        return "it is not in the private network; see `encamp cluster network status`"
    if BEHIND_NAT in node.attributes and not names_its_nodes(wanted.node_pool, wanted.constraints):
        return "it is behind NAT, and the job names neither it nor its pool"
    return ""


def lacks_identity(volume: DynamicVolume) -> bool:
    """Whether a volume should get the identity of its directory now.

    An external plugin may create its directory anew at each boot, so its volumes get one only if they have backups.
    """
    is_lasting = volume.plugin_id in ("", MKDIR) or volume.backup is not None
    return is_lasting and not (volume.identity or volume.adoption)


def why_not(node: Node, wanted: DynamicVolume, others: tuple[DynamicVolume, ...]) -> str:
    """Why the node cannot get this volume beside the others; "" when it can."""
    # an operator who names a node may want to prepare it before it takes work
    is_ready = (node.status == NodeStatus.READY) if wanted.node_id else node.ready
    if not is_ready:
        return "its disk is full" if node.serving and node.disk_problem else "it is not ready"
    pool = wanted.node_pool or ("all" if wanted.node_id else "default")
    if pool not in ("all", node.node_pool):
        return f'it is not in node pool "{pool}"'
    if wanted.plugin_id and plugin_attribute(wanted.plugin_id) not in node.attributes:
        return f'it has no plugin "{wanted.plugin_id}"'
    for each in wanted.constraints:
        if not holds(each.operand, value_on(node, each.l_target), value_on(node, each.r_target)):
            return f"it does not meet the constraint {each}"
    in_namespace = [other for other in others if other.namespace == wanted.namespace]
    names = {other.name for other in in_namespace}
    incoming = {other.copy_of for other in in_namespace if other.step}
    if wanted.name in node.host_volumes or wanted.name in names | incoming:
        return "it has a volume of that name, which only a file with its id changes"
    paths = (*(each.host_path for each in others), *(each.path for each in node.host_volumes.values()))
    # tasks with the outer volume could replace the inner one by a link to any directory
    nested = next((path for path in paths if _is_nested(path, wanted.host_path)), "")
    return f"it has a volume at {nested}, and one cannot be inside another" if nested else ""


def _is_nested(one: str, other: str) -> bool:
    first = PurePosixPath(one)
    second = PurePosixPath(other)
    return first in second.parents or second in first.parents


def changed(stored: DynamicVolume, wanted: DynamicVolume) -> DynamicVolume:
    """The next revision of a volume. Raises: InvalidInput, Conflict."""
    if stored.state == DELETING:
        raise Conflict(f'volume "{stored.name}" is being deleted')
    if stored.copy_of or stored.step or stored.is_standby:
        what = "is busy; wait for it, or use `encamp volume cancel`" if stored.step else f"is {stored.status}"
        raise Conflict(f'volume "{stored.name}" cannot be changed: it {what}')
    for key in ("name", "plugin_id", "node_id", "node_pool", "host_path"):
        old = getattr(stored, key)
        new = getattr(wanted, key)
        is_omitted = not new and key != "plugin_id"
        is_any_pool = key == "node_pool" and new == "all"
        if old != new and not is_omitted and not is_any_pool:
            raise InvalidInput(
                f'{key} of volume {stored.id} is "{old}" and cannot change; create another volume'
            )
    if 0 < wanted.requested_capacity_max_bytes < stored.capacity_bytes:
        raise InvalidInput(
            f"capacity_max is below the {stored.capacity_bytes} bytes of the volume, which cannot shrink"
        )
    old_schedule = stored.backup.schedule if stored.backup else None
    new_schedule = wanted.backup.schedule if wanted.backup else None
    tried_ns = stored.backup_tried_ns if old_schedule == new_schedule else wanted.backup_tried_ns
    awaits_first = stored.awaits_first_backup if stored.backup else wanted.awaits_first_backup
    if (stored.backup or wanted.backup) and stored.state == READY and not node_changes(stored, wanted):
        # the node has nothing to do, so the volume may be in use
        return replace(
            stored, backup=wanted.backup, backup_tried_ns=tried_ns, awaits_first_backup=awaits_first
        )
    return replace(
        wanted,
        backup_tried_ns=tried_ns,
        awaits_first_backup=awaits_first,
        directory=stored.directory,
        identity=stored.identity,
        adoption=stored.adoption,
        is_unfilled=stored.is_unfilled,
        mounted_at=stored.mounted_at,
        restored_in_place=stored.restored_in_place,
        operation=stored.operation,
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


def find_volume(state: State, namespace: str, text: str) -> DynamicVolume:
    """The only volume with this name, or with an id that begins like this. Raises: NotFound, InvalidInput."""
    in_namespace = (each for each in state.volumes.all() if each.namespace == (namespace or DEFAULT))
    may_be_id = len(text) >= _ID_MIN
    found = [
        each
        for each in in_namespace
        if (each.name == text and not each.is_standby) or (may_be_id and each.id.startswith(text))
    ]
    if not found:
        raise NotFound(f"no volume has the name or id {text!r}; `encamp volume list` lists all")
    if len(found) > 1:
        ids = ", ".join(each.id[:_ID_MIN] for each in found[:5])
        raise InvalidInput(f"{text!r} matches {len(found)} volumes; specify one of their ids: {ids}")
    return found[0]
