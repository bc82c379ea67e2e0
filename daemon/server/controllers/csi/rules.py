"""Derives the next step of a CSI volume from its records: releases, grants, and the next controller call. Pure.

Theory: nothing is remembered outside the records, so a new leader continues where the last one stopped. A claim is
granted only when no claim or attachment that conflicts with it is left. Normally the node reports that it has unmounted
a volume. If the node is lost, a controller's detach cuts it off from the storage. Without such a controller nothing
stops its tasks, so a writer's claim stays until they must have stopped themselves, or until an operator forces it.

Not here: what the reports of nodes change (results.py).
"""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.storage.csi import (
    CALL_LEASE_S,
    MULTI_WRITER,
    AttachmentState,
    ClaimState,
    ControllerCall,
    CSIAttachment,
    CSIClaim,
    CSIVolume,
    VolumeRecords,
    can_share,
    conflicts,
    is_single_node,
    plugin_on,
)
from daemon.model.storage.volume import DELETING, PENDING
from daemon.state.state import State

#: the nodes with a healthy controller of the volume's plugin. Finding them reads all nodes, so it is done on demand.
Controllers = Callable[[], Sequence[str]]
#: a call that was taken from a silent node is assigned again only when that node can no longer begin it.
TAKEOVER_NS = int(2 * CALL_LEASE_S * NS_PER_S)
_ACTIONS = {AttachmentState.DETACHING: "detach", AttachmentState.ATTACHING: "attach"}


def advance(state: State, records: VolumeRecords, controllers: Controllers, now_ns: int) -> VolumeRecords:
    """The records after all steps that are possible now."""
    volume = records.volume
    call = records.call
    if call is not None:
        caller = state.node(call.node_id)
        if caller is None or caller.status != NodeStatus.READY:
            # the node that was making the call is gone, so another controller takes over after a pause
            volume = replace(volume, retry_at_ns=now_ns + TAKEOVER_NS)
            call = None
    rows = {}
    for node_id, before in records.attachments.items():
        has_call = call is not None and call.target_node_id == node_id
        row = _released(state, _with_ended_claims(state, before, now_ns), now_ns, has_call=has_call)
        if row.claims or row.state != AttachmentState.WAITING:
            rows[node_id] = row
    _grant(state, volume, rows)
    records = VolumeRecords(volume, rows, call)
    if call is not None or state.volumes.writer.is_rehearsal:
        return records
    return _with_call(state, records, controllers, now_ns)


def next_due_ns(state: State, records: VolumeRecords, now_ns: int) -> int | None:
    """When time alone makes another step possible."""
    times = [records.volume.retry_at_ns]
    for row in records.attachments.values():
        times += [row.retry_at_ns, *(_stopped_at_ns(state, row, each) or 0 for each in row.claims)]
    return min((each for each in times if each > now_ns), default=None)


def is_settled(records: VolumeRecords) -> bool:
    """True when only a change of its own records, allocations or nodes can lead to another step."""
    if records.volume.state in (PENDING, DELETING):
        return False
    return all(
        row.state == AttachmentState.ATTACHED
        and all(claim.state == ClaimState.GRANTED for claim in row.claims)
        for row in records.attachments.values()
    )


def closed(row: CSIAttachment) -> CSIAttachment:
    """An attachment after its detach. It keeps only the claims that have not been granted yet."""
    return CSIAttachment(
        namespace=row.namespace,
        volume_id=row.volume_id,
        node_id=row.node_id,
        plugin_id=row.plugin_id,
        external_id=row.external_id,
        plugin_node_id=row.plugin_node_id,
        claims=tuple(each for each in row.claims if each.state == ClaimState.WAITING),
    )


def entering(row: CSIAttachment, state: AttachmentState) -> CSIAttachment:
    """The attachment in a new state, with the errors and retries of the previous state cleared."""
    return replace(row, state=state, waits_for="", error="", is_refused=False, failures=0, retry_at_ns=0)


# releases


def _with_ended_claims(state: State, row: CSIAttachment, now_ns: int) -> CSIAttachment:
    """Mark the claims whose allocations are over, and drop those of them that cannot have been used."""
    claims = []
    for claim in row.claims:
        alloc = state.alloc(claim.alloc_id)
        is_running = alloc is not None and not alloc.client_terminal
        may_have_been_used = claim.state == ClaimState.GRANTED and row.state != AttachmentState.ATTACHING
        if claim.is_over or is_running:
            claims.append(claim)
        elif may_have_been_used:
            # a missing allocation counts as lost, because a purge may have removed it while its tasks were running
            if alloc is None or alloc.client_status == ClientStatus.LOST:
                claims.append(replace(claim, state=ClaimState.LOST, lost_at_ns=now_ns))
            else:
                claims.append(replace(claim, state=ClaimState.ENDED))
    return replace(row, claims=tuple(claims))


def _released(state: State, row: CSIAttachment, now_ns: int, *, has_call: bool) -> CSIAttachment:
    """Take an unused attachment as far towards its end as is safe. `has_call`: a call for it is under way."""
    node = state.node(row.node_id)
    is_silent = row.is_forced or node is None or node.lost
    if is_silent:
        row = replace(
            row, claims=tuple(each for each in row.claims if _must_keep_claim(state, row, each, now_ns))
        )
    is_used = any(each.state == ClaimState.GRANTED for each in row.claims)
    is_wanted = not is_silent and any(
        each.state == ClaimState.WAITING and can_share(row.access_mode, each) for each in row.claims
    )
    if row.state == AttachmentState.ATTACHING and not is_used and not has_call:
        # even a call that has failed or timed out may have taken effect
        row = entering(row, AttachmentState.DETACHING)
    if row.state == AttachmentState.ATTACHED and not is_used and not is_wanted:
        row = entering(row, AttachmentState.UNMOUNTING)
    if row.state == AttachmentState.UNMOUNTING:
        # a silent node cannot confirm the unmount. Go on if a controller detaches the volume, or no claim holds it back
        has_ended_claims = any(each.is_over for each in row.claims)
        if is_silent and (row.uses_controller or not has_ended_claims):
            row = entering(row, AttachmentState.DETACHING)
        else:
            row = replace(row, waits_for=_unmount_waits_for(state, row, is_silent=is_silent))
    if row.state == AttachmentState.DETACHING and not row.uses_controller:
        return closed(row)
    return row


def _must_keep_claim(state: State, row: CSIAttachment, claim: CSIClaim, now_ns: int) -> bool:
    """Whether a claim on a silent node must stay: it is live, or is an exclusive writer that may still run."""
    if not claim.is_over:
        return True
    is_exclusive_writer = not claim.read_only and claim.access_mode != MULTI_WRITER
    if row.is_forced or claim.state == ClaimState.ENDED or not is_exclusive_writer:
        return False
    stopped_at_ns = _stopped_at_ns(state, row, claim)
    return stopped_at_ns is None or now_ns < stopped_at_ns


def _stopped_at_ns(state: State, row: CSIAttachment, claim: CSIClaim) -> int | None:
    """When the tasks of a lost allocation have stopped themselves."""
    if claim.state != ClaimState.LOST or claim.stop_limit_ns is None:
        return None
    node = state.node(row.node_id)
    return max(claim.lost_at_ns, node.status_updated_at_ns if node else 0) + claim.stop_limit_ns


def _unmount_waits_for(state: State, row: CSIAttachment, *, is_silent: bool) -> str:
    """What an attachment that is being unmounted waits for, in words."""
    name = _name(state, row.node_id)
    force = f"`encamp volume detach {row.volume_id} {row.node_id[:8]}`"
    if is_silent:
        if all(each.stop_limit_ns is not None for each in row.claims if each.is_over):
            return f"stop_on_client_after to pass on the lost node {name}"
        return f"the lost node {name}, which may still write; once it is off, run {force}"
    plugin = plugin_on(state.node(row.node_id), row.plugin_id)
    if plugin is None or not plugin.healthy:
        return f'a healthy plugin "{row.plugin_id}" on node {name} to unmount it; start the plugin, or run {force}'
    return f"node {name} to unmount it"


# grants


def _grant(state: State, volume: CSIVolume, rows: dict[str, CSIAttachment]) -> None:
    """Grant the waiting claims that conflict with nothing, and note what each other one waits for."""
    # (access mode, read-only) -> a claim that holds the volume so, with its node. One is enough to find conflicts
    holders = {
        (each.access_mode, each.read_only): (node_id, each)
        for node_id, row in rows.items()
        for each in row.claims
        if each.state != ClaimState.WAITING
    }
    for node_id in rows:
        for at, claim in enumerate(rows[node_id].claims):
            if claim.state != ClaimState.WAITING:
                continue
            row = rows[node_id]
            why = _obstacle(state, rows, row, claim, list(holders.values()))
            if state.volumes.writer.is_rehearsal:
                why = "the end of the rehearsal, which attaches no CSI volume"
            after = replace(claim, state=ClaimState.WAITING if why else ClaimState.GRANTED, waits_for=why)
            row = replace(row, claims=(*row.claims[:at], after, *row.claims[at + 1 :]))
            if not why:
                holders[claim.access_mode, claim.read_only] = node_id, after
                if row.state == AttachmentState.WAITING:
                    row = _begun(state, volume, row, claim)
            rows[node_id] = row


def _obstacle(
    state: State,
    rows: dict[str, CSIAttachment],
    row: CSIAttachment,
    claim: CSIClaim,
    holders: list[tuple[str, CSIClaim]],
) -> str:
    """What a claim of `row` must wait for, in words, or "". `holders`: granted claims with the ids of their nodes."""
    node = state.node(row.node_id)
    if node is None or node.lost:
        return "its node to return"
    for node_id, other in holders:
        if conflicts(claim, other):
            if rows[node_id].state in (AttachmentState.UNMOUNTING, AttachmentState.DETACHING):
                return _release_waits_for(state, rows[node_id])
            return f"allocation {other.alloc_id[:8]} ({other.name}) on node {_name(state, node_id)} to release it"
    for other_row in rows.values():
        if other_row.state == AttachmentState.WAITING:
            continue
        if other_row is row:
            is_open = row.state in (AttachmentState.ATTACHING, AttachmentState.ATTACHED) and not row.is_forced
            if not is_open or not can_share(row.access_mode, claim):
                return _release_waits_for(state, row)
        elif is_single_node(claim.access_mode) or is_single_node(other_row.access_mode):
            return _release_waits_for(state, other_row)
    return ""


def _release_waits_for(state: State, row: CSIAttachment) -> str:
    """What the release of an attachment waits for, in words."""
    what = row.waits_for or f"its release on node {_name(state, row.node_id)}"
    return f"{what} ({row.error})" if row.error else what


def _begun(state: State, volume: CSIVolume, row: CSIAttachment, claim: CSIClaim) -> CSIAttachment:
    """An attachment after the grant of its first claim."""
    plugin = plugin_on(state.node(row.node_id), row.plugin_id)
    reported_id = plugin.node_id if plugin is not None else ""
    return replace(
        row,
        state=AttachmentState.ATTACHING if volume.is_attachable else AttachmentState.ATTACHED,
        attach_index=state.index,
        access_mode=claim.access_mode,
        mount_options=claim.mount_options,
        uses_controller=volume.is_attachable,
        plugin_node_id=reported_id or row.plugin_node_id,
    )


# controller calls


def _volume_action(volume: CSIVolume) -> str | None:
    """The controller call that the volume itself needs, apart from its attachments."""
    if volume.state == PENDING:
        return "validate" if volume.external_id else "create"
    if volume.state == DELETING:
        return "delete"
    return None


def _with_call(state: State, records: VolumeRecords, controllers: Controllers, now_ns: int) -> VolumeRecords:
    """Assign the most urgent call to a controller. Detaching comes first, because others may wait for it."""
    volume, rows, _ = records
    needed = []
    for row_state, action in _ACTIONS.items():
        needed += [(action, row) for row in rows.values() if row.state == row_state]
    volume_action = _volume_action(volume)
    if not needed and not volume_action:
        return records
    controller_nodes = controllers()
    waits_for_controller = (
        "" if controller_nodes else f'a healthy controller of the plugin "{volume.plugin_id}"'
    )
    rows = rows | {row.node_id: replace(row, waits_for=waits_for_controller) for _, row in needed}
    if volume_action and waits_for_controller:
        volume = replace(volume, state_description=f"it waits for {waits_for_controller}")
    due = [(action, row.node_id) for action, row in needed if row.retry_at_ns <= now_ns]
    if volume_action:
        due.append((volume_action, ""))  # a call about the volume itself has no target node
    if not due or waits_for_controller or now_ns < volume.retry_at_ns:
        return VolumeRecords(volume, rows)
    action, target = due[0]
    # after a failure, another controller is tried
    failures = rows[target].failures if target else volume.failures
    call = ControllerCall(
        namespace=volume.namespace,
        volume_id=volume.id,
        node_id=controller_nodes[(volume.create_index + failures) % len(controller_nodes)],
        plugin_id=volume.plugin_id,
        action=action,
        target_node_id=target,
        index=state.index,
    )
    return VolumeRecords(volume, rows, call)


def _name(state: State, node_id: str) -> str:
    node = state.node(node_id)
    return node.name if node is not None and node.name else node_id[:8]
