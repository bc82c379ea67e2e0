"""Apply: the records of CSI volumes, and the claims of placements. Pure.

Theory: a claim is stored in the same entry as its allocation, so of two plans that want one volume only the first
wins. Only allocations that shall go on running count against a placement: it may be stored while its predecessor still
holds the volume, and its claim then waits (daemon/server/controllers/csi/rules.py).
"""

from collections.abc import Collection

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.scheduling.plan import AllocStop
from daemon.model.storage.csi import (
    CSIAttachment,
    CSIClaim,
    CSIVolume,
    mode_for,
    plugin_on,
    reaches,
    requests_of,
)
from daemon.model.storage.volume import READY
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.csi import CSIUpdate
from daemon.state.csi import CSITables, row_key
from daemon.state.scopes import Scopes


@applies(CSIUpdate)
def apply_csi_update(draft: Draft, command: CSIUpdate) -> None:
    """Store all of the change, or nothing."""
    tables, volume = draft.tables, command.volume
    stored = CSITables(tables).records(volume.key)
    if volume.modify_index != (stored.volume.modify_index if stored is not None else 0):
        draft.changes.result = Conflict(f'volume "{volume.id}" has changed meanwhile; try again')
    elif Scopes(tables).namespace(volume.namespace) is None:
        draft.changes.result = InvalidInput(f"there is no namespace {volume.namespace!r}")
    elif command.sets_secret:
        draft.changes.result = key_fault(draft, volume.secret)
    if draft.changes.result is not None:
        return
    if stored is not None:
        if stored.call is not None and stored.call != command.call:
            draft.remove(tables.csi_calls, tables.csi_calls.key_of(stored.call))
        for node_id in stored.attachments if command.is_removed else command.detached:
            draft.remove(tables.csi_attachments, (*volume.key, node_id))
        volume = volume if command.sets_secret else replace(volume, secret=stored.volume.secret)
    if command.is_removed:
        draft.remove(tables.csi_volumes, row_key(volume.key))
    else:
        draft.upsert(tables.csi_volumes, volume)
    for attachment in command.attachments:
        draft.put(tables.csi_attachments, attachment)
    if command.call is not None and (stored is None or stored.call != command.call):
        draft.put(tables.csi_calls, command.call)
    draft.changes.csi_room = command.makes_room
    draft.put_evals(command.evaluations)


def volumes_of(draft: Draft, job: Job, group: TaskGroup, index: int) -> list[tuple[VolumeRequest, CSIVolume]]:
    """The CSI volumes that the allocation with this number would use."""
    csi, requests = CSITables(draft.tables), requests_of(group, index)
    return [(each, volume) for id_, each in requests.items() if (volume := csi.get((job.namespace, id_)))]


def refused(draft: Draft, job: Job, group: TaskGroup, alloc: Allocation, stops: Collection[AllocStop]) -> str:
    """Why a placement cannot have its volumes; "" when it can. `stops`: those of its plan."""
    leaving = {alloc.previous_allocation, *(each.alloc_id for each in stops if not each.replaced_by)}
    tables, csi = draft.tables, CSITables(draft.tables)
    node = tables.nodes.get(alloc.node_id)
    for id_ in requests_of(group, alloc.index):
        is_host = (
            id_ in (node.host_volumes if node else ())
            or (job.namespace, id_, alloc.node_id) in tables.volumes
        )
        if csi.get((job.namespace, id_)) is None and not (is_host and job.may_use_host_volume(id_)):
            return f'there is no CSI volume "{id_}"'
    added: list[str] = []
    for request, volume in volumes_of(draft, job, group, alloc.index):
        plugin, claim = csi.plugin_node(node, volume.plugin_id), _claim(alloc, group, request, volume)
        if volume.state != READY or not claim.access_mode:
            return f'CSI volume "{volume.id}" has changed'
        if plugin is None or not reaches(plugin.topology, volume.topologies):
            return f'the node cannot reach CSI volume "{volume.id}"'
        if (*volume.key, alloc.node_id) not in tables.csi_attachments:
            added.append(volume.plugin_id)
            if plugin.room is not None and plugin.room < added.count(volume.plugin_id):
                return f'the node has no room for CSI volume "{volume.id}"'
        for _, other in csi.holders(volume.key, against=claim):
            if other.alloc_id not in leaving:
                return f'CSI volume "{volume.id}" is claimed by allocation {other.alloc_id}'
    return ""


def claim_volumes(draft: Draft, job: Job, group: TaskGroup, alloc: Allocation) -> Allocation:
    """Store the claims of a placement that `refused` accepts. Returns it with the ids of its CSI volumes."""
    tables, used = draft.tables, volumes_of(draft, job, group, alloc.index)
    for request, volume in used:
        info = plugin_on(tables.nodes.get(alloc.node_id), volume.plugin_id)
        assert info is not None
        attachment = tables.csi_attachments.get((*volume.key, alloc.node_id)) or CSIAttachment(
            namespace=volume.namespace,
            volume_id=volume.id,
            node_id=alloc.node_id,
            plugin_id=volume.plugin_id,
            external_id=volume.external_id,
            plugin_node_id=info.node_id,
        )
        claims = (*attachment.claims, _claim(alloc, group, request, volume))
        draft.put(tables.csi_attachments, replace(attachment, claims=claims))
        draft.upsert(tables.csi_volumes, volume)
    resources = alloc.allocated_resources
    shared = replace(resources.shared, csi_volumes=tuple(volume.id for _, volume in used))
    return replace(alloc, allocated_resources=replace(resources, shared=shared))


def _claim(alloc: Allocation, group: TaskGroup, request: VolumeRequest, volume: CSIVolume) -> CSIClaim:
    return CSIClaim(
        alloc_id=alloc.id,
        name=alloc.name,
        access_mode=mode_for(request, volume),
        read_only=request.read_only,
        mount_options=request.mount_options,
        stop_limit_ns=group.self_stop_limit_ns,
    )
