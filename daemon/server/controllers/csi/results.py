"""What the reports of nodes and the requests of operators change in the records of a CSI volume. Pure.

Each function returns the new records, or None when the volume is removed. A report that is out of date changes nothing.
"""

from msgspec.structs import replace

from daemon.api.csi import UnmountReport
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.storage.csi import (
    RETRYABLE,
    AttachmentState,
    CallResult,
    ClaimState,
    ControllerCall,
    CSIAttachment,
    CSIVolume,
    VolumeRecords,
)
from daemon.model.storage.volume import DELETING, PENDING, READY, UNAVAILABLE
from daemon.server.controllers.csi.rules import closed, entering

_RETRY_MAX_S = 30
#: from an attach, it means that the volume is still attached elsewhere.
_BUSY = "FAILED_PRECONDITION"
#: what `volume create` and `volume register` cannot change.
_FIXED = ("plugin_id", "parameters", "required_topologies", "preferred_topologies")


def _retry_at_ns(failures: int, now_ns: int) -> int:
    return now_ns + min(1 << min(failures, 8), _RETRY_MAX_S) * NS_PER_S


def called(
    records: VolumeRecords, call: ControllerCall, result: CallResult, now_ns: int
) -> VolumeRecords | None:
    """Apply the result of a controller call that a node has made."""
    volume, rows, assigned = records
    if call != assigned:
        return records
    # from a detach, NOT_FOUND does not say that the node is cut off; only an operator can
    is_forced = call.action == "detach" and rows[call.target_node_id].is_forced
    if result.code == "NOT_FOUND" and (call.action == "delete" or is_forced):
        result = CallResult()
    error = f"{result.code}: {result.message}" if result.code else ""
    if call.target_node_id:
        row = _attached_or_detached(rows[call.target_node_id], result, error, now_ns)
        return VolumeRecords(volume, rows | {row.node_id: row})
    if result.code in RETRYABLE:
        retry_at_ns = _retry_at_ns(volume.failures, now_ns)
        volume = replace(
            volume, state_description=error, failures=volume.failures + 1, retry_at_ns=retry_at_ns
        )
        return VolumeRecords(volume, rows)
    volume = replace(volume, state_description=error, failures=0)
    if call.action == "delete":
        return VolumeRecords(replace(volume, state=READY), rows) if error else None
    if error:
        return VolumeRecords(replace(volume, state=UNAVAILABLE), rows)
    if call.action == "create":
        volume = replace(
            volume,
            external_id=result.external_id,
            capacity_bytes=result.capacity_bytes,
            context=result.context,
            topologies=result.topologies,
        )
    return VolumeRecords(replace(volume, state=READY, is_attachable=result.is_attachable), rows)


def _attached_or_detached(row: CSIAttachment, result: CallResult, error: str, now_ns: int) -> CSIAttachment:
    is_attaching = row.state == AttachmentState.ATTACHING
    if error:
        return replace(
            row,
            error=error,
            is_refused=is_attaching and result.code not in (*RETRYABLE, _BUSY),
            failures=row.failures + 1,
            retry_at_ns=_retry_at_ns(row.failures, now_ns),
        )
    if is_attaching:
        return replace(entering(row, AttachmentState.ATTACHED), publish_context=result.context)
    return closed(row)


def unmounted(records: VolumeRecords, node_id: str, report: UnmountReport) -> VolumeRecords:
    """A node has unmounted the volume for some allocations or for all, or has failed to."""
    row = records.attachments.get(node_id)
    if row is None or row.attach_index != report.attach_index:
        return records
    if row.state not in (AttachmentState.ATTACHED, AttachmentState.UNMOUNTING):
        return records
    claims = tuple(each for each in row.claims if not (each.is_over and each.alloc_id in report.released))
    row = replace(row, claims=claims, error=report.error)
    if report.is_unstaged and row.state == AttachmentState.UNMOUNTING:
        row = entering(row, AttachmentState.DETACHING)
    return records._replace(attachments=records.attachments | {node_id: row})


def forced(records: VolumeRecords, node_id: str) -> VolumeRecords:
    """An operator says that a node does not use the volume any more. Raises: Conflict."""
    row = records.attachments[node_id]
    _check_unused(records.volume, [row])
    if row.state == AttachmentState.WAITING:
        return records
    return records._replace(attachments=records.attachments | {node_id: replace(row, is_forced=True)})


def deregistered(records: VolumeRecords, *, force: bool) -> None:
    """An operator removes the records, and leaves the storage as it is. Raises: Conflict."""
    _check_unused(records.volume, list(records.attachments.values()), also_waiting=True)
    if not force:
        _check_released(records)


def deleting(records: VolumeRecords) -> VolumeRecords | None:
    """An operator deletes the volume with its data. Raises: Conflict."""
    volume = records.volume
    deregistered(records, force=False)
    if volume.state == PENDING:
        raise Conflict(
            f'volume "{volume.id}" is not ready yet; `encamp volume deregister` removes its record'
        )
    if volume.state == UNAVAILABLE:
        return None
    return records._replace(volume=replace(volume, state=DELETING, state_description=""))


def _check_unused(volume: CSIVolume, rows: list[CSIAttachment], *, also_waiting: bool = False) -> None:
    states = (ClaimState.GRANTED, ClaimState.WAITING) if also_waiting else (ClaimState.GRANTED,)
    if user := next((each for row in rows for each in row.claims if each.state in states), None):
        raise Conflict(
            f'volume "{volume.id}" is in use by allocation {user.alloc_id[:8]} ({user.name}); stop it first'
        )


def _check_released(records: VolumeRecords) -> None:
    if row := next(iter(records.attachments.values()), None):
        raise Conflict(
            f'volume "{row.volume_id}" is still {row.state} on node {row.node_id[:8]}; `encamp volume status '
            f"{row.volume_id}` says why",
            reason="still_attached",
        )


def changed(records: VolumeRecords, wanted: CSIVolume) -> VolumeRecords:
    """An operator creates or registers a volume that exists. Raises: InvalidInput, Conflict."""
    stored = records.volume
    if stored.state == UNAVAILABLE:
        return VolumeRecords(replace(wanted, modify_index=stored.modify_index), {})
    if stored.state == DELETING:
        raise Conflict(f'volume "{stored.id}" is being deleted')
    identifier = "external_id" if wanted.external_id else "name"
    for name in (*_FIXED, identifier):
        if getattr(stored, name) != getattr(wanted, name):
            key = "topology_request" if name.endswith("topologies") else name
            raise InvalidInput(
                f'{key} of volume "{stored.id}" cannot change; create a volume with another id'
            )
    least = wanted.requested_capacity_min_bytes
    most = wanted.requested_capacity_max_bytes
    if stored.capacity_bytes and (least > stored.capacity_bytes or 0 < most < stored.capacity_bytes):
        raise InvalidInput(
            f'volume "{stored.id}" has {stored.capacity_bytes} bytes, and encamp cannot resize it'
        )
    volume = replace(
        stored,
        name=wanted.name,
        access_modes=wanted.access_modes,
        fs_type=wanted.fs_type,
        context=wanted.context or stored.context,
        secret=wanted.secret,
    )
    return records._replace(volume=volume)
