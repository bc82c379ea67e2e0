"""Apply: records of dynamic host volumes, and what placements do to them. Pure.

Theory: between a plan and its commit, another group may have begun to write to a volume; the placement that comes
second is dropped. A claim is stored with its placement. A placement takes over the claim of the allocation that it
replaces, or else an unmet claim on its volume, instead of adding one. So a group has only as many claims as it had
allocations at the same time.
"""

from collections.abc import Callable, Iterable
from functools import partial

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.storage.volume import (
    ACCESS_MODES,
    ATTACHMENT_MODES,
    READY,
    STANDBY,
    VOLUME_STATES,
    Binding,
    DynamicVolume,
    JobBindings,
    VolumeClaim,
    bindings_in_force,
    shut_out,
    source_of,
)
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.standbys import found_anew
from daemon.state.apply.volume_operations import fail
from daemon.state.commands import (
    BindingsRelease,
    HostPathsBind,
    VolumeClaimRemove,
    VolumesForget,
    VolumesPut,
)
from daemon.state.scopes import Scopes
from daemon.state.volumes import Volumes


@applies(VolumesPut)
def apply_volumes_put(draft: Draft, command: VolumesPut) -> None:
    """Insert or change volumes: all of them, or none."""
    key_by_id = {row.id: (row.namespace, row.name, row.node_id) for row in draft.tables.volumes.values()}
    id_by_key = {key: volume_id for volume_id, key in key_by_id.items()}
    for volume in command.volumes:
        key = (volume.namespace, volume.name, volume.node_id)
        fault = _fault(draft, volume)
        if not fault and key_by_id.setdefault(volume.id, key) != key:
            fault = "its id is that of another volume; name, namespace and node of a volume never change"
        if not fault and id_by_key.setdefault(key, volume.id) != volume.id:
            fault = f"node {volume.node_id} has volume {id_by_key[key]} of that name and namespace"
        if fault:
            draft.changes.result = InvalidInput(
                f'volume "{volume.name}" ({volume.id or "without an id"}): {fault}', volume_id=volume.id
            )
            return
        if volume.revision and (obstacle := _obstacle(draft, volume)):
            draft.changes.result = Conflict(f'volume "{volume.name}" {obstacle}', volume_id=volume.id)
            return
    for volume in command.volumes:
        stored = draft.tables.volumes.get(volume.key)
        draft.put_volume(volume)
        is_import_next = volume.is_unfilled and not (stored and stored.is_unfilled)
        if is_import_next:
            found_anew(draft, volume)
        is_new = not volume.modify_index
        # a new record for an existing directory may hold the anonymous volumes of running allocations
        if is_new and volume.directory:
            _bind_users(draft, volume)
    draft.put_evals(command.evaluations)


def _bind_users(draft: Draft, volume: DynamicVolume) -> None:
    """Record that the live allocations which use a volume have their data in it."""
    for alloc, _ in Volumes(draft.tables).uses(volume):
        job = draft.tables.jobs.get((alloc.namespace, alloc.job_id))
        if job is not None and not alloc.terminal:
            bind(draft, job, [alloc])


def _obstacle(draft: Draft, volume: DynamicVolume) -> str:
    """Why this record may not replace the stored one, or "". A new revision needs a volume that is not in use."""
    stored = draft.tables.volumes.get(volume.key)
    stored_index = stored.modify_index if stored is not None else 0
    if volume.modify_index != stored_index:
        return "has changed meanwhile; try again"
    if stored is not None and stored.revision != volume.revision:
        return Volumes(draft.tables).in_use(volume)
    return ""


@applies(VolumesForget)
def apply_volumes_forget(draft: Draft, command: VolumesForget) -> None:
    """Remove volumes, and the claims on them. The allocations that use them continue."""
    gone = set(command.volume_ids)
    rows = [row for row in draft.tables.volumes.values() if row.id in gone]
    for row in rows:
        if row.operation is not None:
            fail(
                draft,
                Volumes(draft.tables).in_operation(row.operation.id),
                f'volume "{row.name}" was deregistered',
            )
        draft.remove(draft.tables.volumes, row.key)
        job_ids = [
            bound.job_id for bound in draft.tables.bindings.values() if bound.namespace == row.namespace
        ]
        for job_id in job_ids:
            _unbind(draft, (row.namespace, job_id), partial(Binding.is_to, volume=row))
    for volume_id in sorted(gone - {row.id for row in rows}):
        draft.drop(volume_id, "there is no such volume")
    for claims in list(draft.tables.claims.values()):
        _keep_claims(draft, claims, tuple(claim for claim in claims if claim.volume_id not in gone))
    draft.put_evals(command.evaluations)


@applies(VolumeClaimRemove)
def apply_claim_remove(draft: Draft, command: VolumeClaimRemove) -> None:
    """Remove a claim. Its allocation continues."""
    claims = draft.tables.claims.get((command.claim.namespace, command.claim.job_id)) or ()
    if command.claim not in claims:
        draft.changes.result = Conflict(
            "the claim was removed, or taken over by another allocation, meanwhile"
        )
        return
    _keep_claims(draft, claims, tuple(each for each in claims if each != command.claim))
    claim = command.claim
    volumes = Volumes(draft.tables).find(command.claim.volume_id)
    _unbind(
        draft,
        (claim.namespace, claim.job_id),
        lambda each: each.group == claim.task_group and any(map(each.is_to, volumes)),
    )
    draft.put_evals(command.evaluations)


@applies(BindingsRelease)
def apply_release(draft: Draft, command: BindingsRelease) -> None:
    """Let the job's next allocations start on any node. Those that run continue."""
    key = command.namespace, command.job_id
    row = draft.tables.bindings.get(key)
    if row is not None and not command.volume and any(each.is_implied for each in row.bindings):
        draft.put(draft.tables.bindings, replace(row, released_index=draft.index))
    _unbind(draft, key, lambda each: each.volume == command.volume)
    if claims := draft.tables.claims.get(key):
        ids = {each.id for each in draft.tables.volumes.values() if each.name == command.volume}
        _keep_claims(draft, claims, tuple(each for each in claims if each.volume_id not in ids))
    draft.put_evals(command.evaluations)


@applies(HostPathsBind)
def apply_host_paths_bind(draft: Draft, command: HostPathsBind) -> None:
    """Bind the allocation indexes that write to local paths, and free those that write only to shares."""
    job = draft.tables.jobs.get((command.namespace, command.job_id))
    if job is not None and (row := Volumes(draft.tables).with_local_paths(job)) is not None:
        _put_bindings(draft, row)


def _put_bindings(draft: Draft, row: JobBindings) -> None:
    if row.bindings or row.released_index:
        draft.put(draft.tables.bindings, row)
    else:
        draft.remove(draft.tables.bindings, (row.namespace, row.job_id))


def _unbind(draft: Draft, key: tuple[str, str], ends: Callable[[Binding], bool]) -> None:
    """Remove those bindings of a job for which `ends` is true."""
    if (row := draft.tables.bindings.get(key)) is None:
        return
    kept = tuple(each for each in row.bindings if not ends(each))
    if kept != row.bindings:
        _put_bindings(draft, replace(row, bindings=kept))


def bind(draft: Draft, job: Job, allocs: Iterable[Allocation]) -> None:
    """Record where these allocations have their data."""
    if draft.tables.feature_level < since.BINDINGS:
        return
    row = Volumes(draft.tables).updated_bindings(job, allocs)
    if row is not None:
        draft.put(draft.tables.bindings, row)


def _keep_claims(draft: Draft, claims: tuple[VolumeClaim, ...], kept: tuple[VolumeClaim, ...]) -> None:
    """Reduce the claims of one job to `kept`."""
    if not kept:
        draft.remove(draft.tables.claims, draft.tables.claims.key_of(claims))
    elif len(kept) != len(claims):
        draft.put(draft.tables.claims, kept)


def refused(draft: Draft, job: Job, group: TaskGroup, node_id: str, index: int) -> str:
    """Why an allocation may not use the volumes of that node now; "" when it may."""
    volumes = Volumes(draft.tables)
    for request, volume in volumes.asked_for(job, group, node_id, index):
        if volume.status != READY and not (volume.status == STANDBY and group.postgres is not None):
            return f'volume "{volume.name}" ({volume.id}) is {volume.status}'
        if not request.read_only and shut_out(
            request, (job.namespace, job.id, group.name), volumes.writers(volume)
        ):
            return f'volume "{volume.name}" ({volume.id}) has a writer of another group'
    # the volume may have moved since the plan was made, or since the allocation was lost
    own = (each for each in volumes.bindings(*job.key) if each.index == index and index < group.count)
    if any(each.node_id != node_id for each in bindings_in_force(job, group, own)):
        return "its data is on another node"
    node = draft.tables.nodes.get(node_id)
    if node is None or draft.tables.feature_level < since.BINDINGS:
        return ""
    for request in group.volumes.values():
        name = source_of(request, index)
        is_here = name in node.host_volumes or (job.namespace, name, node_id) in draft.tables.volumes
        if request.type == "host" and not is_here:
            return f'the node has no volume "{name}"'
    return ""


def claim_volumes(draft: Draft, job: Job, group: TaskGroup, alloc: Allocation) -> None:
    """Store the claims of a sticky group for an allocation that was just stored."""
    if job.type in (JobType.SYSTEM, JobType.SYSBATCH):
        # a system job runs on every node, so it needs no claim to return to its volume
        return
    for request, volume in Volumes(draft.tables).asked_for(job, group, alloc.node_id, alloc.index):
        if request.sticky:
            _claim(draft, job, group, volume, alloc)


def _claim(draft: Draft, job: Job, group: TaskGroup, volume: DynamicVolume, alloc: Allocation) -> None:
    """Store an allocation's claim, in place of its predecessor's or of an unmet one, if there is such a claim."""
    claims = list(draft.tables.claims.get(job.key) or ())
    made = VolumeClaim(
        namespace=job.namespace,
        job_id=job.id,
        task_group=group.name,
        volume_id=volume.id,
        alloc_id=alloc.id,
    )
    positions = [
        at
        for at, claim in enumerate(claims)
        if claim.task_group == group.name and claim.volume_id == volume.id
    ]
    inherited = [at for at in positions if claims[at].alloc_id == alloc.previous_allocation]
    replaceable = inherited or [at for at in positions if _unmet(draft, claims[at])]
    if replaceable:
        claims[replaceable[0]] = made
    else:
        claims.append(made)
    draft.put(draft.tables.claims, tuple(claims))


def _unmet(draft: Draft, claim: VolumeClaim) -> bool:
    alloc = draft.tables.allocs.bare(claim.alloc_id)
    return alloc is None or alloc.terminal


def _fault(draft: Draft, volume: DynamicVolume) -> str:
    """Why the record is invalid, or ""."""
    if not volume.id or not volume.name:
        return "a volume has an id and a name"
    if draft.tables.nodes.get(volume.node_id) is None:
        return f"there is no node {volume.node_id!r}"
    checks_namespace = draft.tables.feature_level >= since.SCOPE_CHECKS
    if checks_namespace and not Scopes(draft.tables).namespace(volume.namespace):
        return f"there is no namespace {volume.namespace!r}"
    if volume.state not in VOLUME_STATES:
        return f"its state {volume.state!r} is none of {', '.join(VOLUME_STATES)}"
    for access, attachment in volume.capabilities:
        if access not in ACCESS_MODES or attachment not in ATTACHMENT_MODES:
            return f"there is no access mode {access!r} with attachment mode {attachment!r}"
    return ""
