"""Reconciles a restored state with the volumes that the nodes have. Pure.

Theory: a node's word never gives it another node's volume, or a password. What it reports becomes a record with a new
id. A volume follows its data only when the node that had it says where the data went.
"""

from msgspec.structs import replace

from daemon.jobspec.rules.volumes import VOLUME_ID, check_volume
from daemon.jobspec.validate import errors
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.node import Node
from daemon.model.storage.volume import READY, UNAVAILABLE, DynamicVolume, Role, outdated
from daemon.server.controllers.volumes.moves import require_idle, together
from daemon.server.controllers.volumes.placement import find_volume, out_of_reach
from daemon.state.state import State

_PER_NODE_MAX = 10_000


def record_for(state: State, node: Node, reported: DynamicVolume, new_id: str) -> DynamicVolume | None:
    """A new record for a directory that a node reports; None if it has one. If its name is taken, it becomes a copy.

    Raises: InvalidInput; Unavailable, while its namespace does not exist.
    """
    volumes = state.volumes.all()
    own = [each for each in volumes if each.node_id == node.id]
    if any(each.storage_id == reported.storage_id or each.host_path == reported.host_path for each in own):
        return None
    name = reported.copy_of or reported.name
    record = replace(
        reported,
        id=new_id,
        name=name,
        directory=reported.storage_id,
        node_id=node.id,
        node_pool=node.node_pool,
        state=READY,
        state_description="",
        backup=None,
        operation=None,
        modify_index=0,
    )
    declared = replace(record, host_path="", capacity_bytes=0) if record.plugin_id else record
    is_valid = not errors(check_volume(declared)) and VOLUME_ID.fullmatch(record.directory)
    if not is_valid or len(own) >= _PER_NODE_MAX:
        raise InvalidInput(f"node {node.name} has reported an invalid volume, or too many")
    if state.scopes.namespace(record.namespace) is None:
        raise Unavailable(f"there is no namespace {record.namespace!r}; create it")
    is_name_taken = any(other.namespace == record.namespace and other.name == name for other in volumes)
    if record.copy_of or is_name_taken:
        word = "replaced" if record.superseded_by else "found"
        return replace(record, name=f"{name}.{word}-{new_id[:8]}", copy_of=name, is_standby=False)
    return record


def successor(state: State, volume: DynamicVolume) -> DynamicVolume | None:
    """The copy to which the data went, perhaps through several moves and restores that the state does not know."""
    if volume.state != UNAVAILABLE or volume.copy_of or volume.step or volume.is_standby:
        return None
    # a node reports a superseded directory with the error `outdated(<new place>)`; follow the chain of these errors
    copies_by_error = {
        outdated(other.place): other for other in state.volumes.all() if other.is_copy_of(volume)
    }
    message = volume.state_description
    while (copy := copies_by_error.pop(message, None)) is not None:
        if copy.role is Role.FOUND and copy.state == READY:
            return copy
        message = outdated(copy.superseded_by) if copy.superseded_by else copy.state_description
    return None


def accepted_with(state: State, copy: DynamicVolume) -> tuple[DynamicVolume, ...]:
    """The records of the switch to a found copy, with the other volumes of its application. Raises: Conflict."""
    linked, _ = together(state, find_volume(state, copy.namespace, copy.copy_of))
    volume, *others = linked
    require_idle(state, volume, needs_data=False)
    records = [volume, copy]
    beside = [
        each for each in state.volumes.all() if each.role is Role.FOUND and each.node_id == copy.node_id
    ]
    for other in others:
        require_idle(state, other, needs_data=False)
        copies = [each for each in beside if each.is_copy_of(other) and each.state == READY]
        if len(copies) > 1:
            raise Conflict(
                f'its job also uses the volume "{other.name}", of which several copies were found: '
                f"{', '.join(each.name for each in copies)}; export and delete all but one"
            )
        if copies:
            records += [other, *copies]
        elif copy.node_id != other.node_id and not out_of_reach(state, other):
            raise Conflict(
                f'its job also uses the volume "{other.name}", which is on another node; first use '
                f"`encamp volume move {other.name} {copy.node_id[:8]}`"
            )
    return tuple(records)
