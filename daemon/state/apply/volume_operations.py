"""Apply: the steps of moves, restores and backups of dynamic host volumes. Pure.

Theory: every record that takes part in an operation carries it: the volumes, and the copies that will replace them. A
step ends when all records that perform it have reported. From the step `stop` on, no placement gets the volumes. The
node pauses their users; on an older node, the entry that begins that step ends them. The entry that ends the last step
is the switch: each copy takes the name and id of its volume, the old directory is superseded, and users that must
follow it to another node end. A failure before that entry removes only the copies. A registered directory that is
restored in place keeps its record, and its copy is superseded instead.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.model.enums import JobType
from daemon.model.errors import Conflict, EncampError
from daemon.model.storage.path_mounts import has_all_paths_in
from daemon.model.storage.volume import (
    BACKUP,
    DELETING,
    MOVE,
    READY,
    RESTORE,
    Adoption,
    DynamicVolume,
    OperationResult,
    Step,
    VolumeOperation,
    ends_before_move,
)
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import apply_register
from daemon.state.apply.standbys import found_anew
from daemon.state.apply.stops import stop_user
from daemon.state.apply.uploads import keep_for_snapshots
from daemon.state.commands import (
    BackupRepositoryCreate,
    BackupRepositoryUpdate,
    BackupTargetTakeOver,
    JobRegister,
    RoomRelease,
    VolumeOperationBegin,
    VolumeStepEnd,
    VolumeSwitch,
)
from daemon.state.volumes import Volumes

_WARNING_CHARS_MAX = 4000


@applies(VolumeOperationBegin)
def apply_begin(draft: Draft, command: VolumeOperationBegin) -> None:
    """Store all records of the operation, unless one has changed since it was planned."""
    if not _are_current(draft, command.volumes):
        return
    for volume in command.volumes:
        draft.put_volume(_with_previous(draft, volume))
    if command.room is not None:
        draft.put(draft.tables.reserved_room, command.room)


def _with_previous(draft: Draft, volume: DynamicVolume) -> DynamicVolume:
    """The record of a new operation, with the result of the one before it."""
    stored = draft.tables.volumes.get(volume.key)
    if stored is None or stored.operation is None or draft.tables.feature_level < since.PAUSES:
        return volume
    last = stored.operation
    result = OperationResult(id=last.id, error=last.error, warning=last.warning, snapshot=last.snapshot)
    return volume.operating(previous=result)


def _are_current(draft: Draft, volumes: Sequence[DynamicVolume]) -> bool:
    """Whether no record has changed since it was read. Otherwise the entry's result becomes a Conflict."""
    for volume in volumes:
        stored = draft.tables.volumes.get(volume.key)
        if volume.modify_index != (stored.modify_index if stored is not None else 0):
            draft.changes.result = Conflict(f'volume "{volume.name}" has changed meanwhile; try again')
            return False
    return True


@applies(RoomRelease)
def apply_room_release(draft: Draft, command: RoomRelease) -> None:
    """Let other jobs take the room."""
    draft.remove(draft.tables.reserved_room, command.key)


@applies(VolumeSwitch)
def apply_switch(draft: Draft, command: VolumeSwitch) -> None:
    """Replace volumes by copies that exist already, and end their users, as the last step of a move does."""
    records = [replace(each, operation=None) if each.copy_of else each for each in command.records]
    if not _are_current(draft, records):
        return
    if taken := _taken_name(draft, records):
        draft.changes.result = Conflict(f'the node of the copy has another volume "{taken}"')
        return
    for user in Volumes(draft.tables).users(records, leaving=True):
        stop_user(draft, user)
    _switch(draft, records)
    draft.put_evals(command.evaluations)


@applies(VolumeStepEnd)
def apply_step_end(draft: Draft, command: VolumeStepEnd) -> None:
    """Note that one record has performed a step, or fail the operation."""
    records = Volumes(draft.tables).in_operation(command.operation_id)
    if not records or command.step not in (None, records[0].step):
        draft.drop(command.operation_id, "the operation is not at this step")
        return
    was_offline = records[0].is_offline
    if command.error:
        fail(draft, records, command.error, is_interrupted=command.is_interrupted)
        needs_evaluations = was_offline
    else:
        if draft.tables.feature_level >= since.PATHS:
            command = _with_earlier_warning(command, records[0])
        records = [_with_result(record, command) for record in records]
        if command.awaits_budget:
            for record in records:
                draft.upsert(draft.tables.volumes, record)
            return
        needs_evaluations = _advance(draft, records, command.revert)
    if needs_evaluations:
        draft.put_evals(command.evaluations)


def _with_earlier_warning(command: VolumeStepEnd, record: DynamicVolume) -> VolumeStepEnd:
    """Each step of a restore reports only its own warnings, whereas those of a backup repeat what still holds."""
    operation = record.operation
    if operation is None or operation.kind != RESTORE or not (operation.warning and command.warning):
        return command
    return replace(command, warning=f"{operation.warning}; {command.warning}"[:_WARNING_CHARS_MAX])


def _with_result(record: DynamicVolume, command: VolumeStepEnd) -> DynamicVolume:
    """A record of the operation, with what a successful step has reported."""
    if record.id == command.volume_id:
        record = record.operating(is_step_done=True)
    operation = record.operation
    assert operation is not None
    is_of_other_node = operation.kind == BACKUP and operation.performer not in ("", command.volume_id)
    if command.snapshots and not is_of_other_node:
        record = record.operating(snapshot=command.snapshots[record.copy_of or record.name])
    if command.warning:
        record = record.operating(warning=command.warning)
    return record


def _advance(draft: Draft, records: list[DynamicVolume], revert: JobRegister | None) -> bool:
    """Begin the next step if this one is complete. Returns whether the users were stopped, or may start again."""
    operation = records[0].operation
    was_offline = records[0].is_offline
    assert operation is not None
    if not any(each.step_to_perform for each in records):
        steps = operation.steps[1:]
        is_switch = not steps and operation.kind in (MOVE, RESTORE)
        if is_switch and (taken := _taken_name(draft, records)):
            fail(draft, records, f'another volume "{taken}" was created on the destination meanwhile')
            return True
        if is_switch and revert is not None and (why := _revert(draft, revert)):
            fail(draft, records, why)
            return True
        if is_switch and revert is not None:
            records = [_with_stored_policy(draft, each) for each in records]
        stopped: set[str] = set()
        if is_switch or (steps and steps[0] == Step.STOP):
            stopped = _stop_users(draft, records, operation, is_switch=is_switch)
        jobs = tuple(sorted({*operation.jobs, *stopped}))
        records = [
            each.operating(steps=steps, is_step_done=False, jobs=jobs, modify_time_ns=draft.time_ns)
            for each in records
        ]
        if is_switch:
            _switch(draft, [_abandon_later_snapshots(draft, record) for record in records])
            return True
    for each in records:
        draft.upsert(draft.tables.volumes, each)
    return was_offline != records[0].is_offline


def _with_stored_policy(draft: Draft, record: DynamicVolume) -> DynamicVolume:
    """A revert may just have given the volume an earlier `backup` block."""
    stored = draft.tables.volumes.get(record.key) or record
    return replace(record, backup=stored.backup, backup_tried_ns=stored.backup_tried_ns)


def _abandon_later_snapshots(draft: Draft, record: DynamicVolume) -> DynamicVolume:
    """Mark those that a restore gives up. Returns the record, which then awaits a backup."""
    operation = record.operation
    assert operation is not None
    row = draft.tables.backup_repositories.get(operation.repository)
    # a rehearsal, or a copy from another volume's backup, replaces none of the repository's data
    is_own_restore = operation.kind == RESTORE and row is not None and row.volume_id == record.id
    if row is None or not is_own_restore or draft.tables.feature_level < since.ABANDONED_SNAPSHOTS:
        return record
    marked = row.after_restore(operation.snapshot[:8])
    if marked == row:
        return record
    draft.upsert(draft.tables.backup_repositories, marked)
    return replace(record, awaits_first_backup=True)


def _revert(draft: Draft, revert: JobRegister) -> str:
    """Register the earlier version, and end all allocations: none may see the restored data. Returns why not, or ""."""
    apply_register(draft, revert)
    refusal, draft.changes.result = draft.changes.result, None
    if isinstance(refusal, EncampError):
        return f"the job cannot be rolled back any more: {refusal.message}"
    for alloc in list(draft.tables.allocs.by_job(revert.job.key)):
        if not alloc.terminal:
            stop_user(draft, alloc)
    return ""


def fail(draft: Draft, records: Sequence[DynamicVolume], error: str, *, is_interrupted: bool = False) -> None:
    """End an operation: its volumes can be used again, and its copies are deleted."""
    for record in records:
        ended = record.operating(
            steps=(), error=error, is_interrupted=is_interrupted, modify_time_ns=draft.time_ns
        )
        if record.copy_of:
            ended = replace(ended, state=DELETING, state_description="", revision=record.revision + 1)
        draft.upsert(draft.tables.volumes, ended)
        assert record.operation is not None
        repository = draft.tables.backup_repositories.get(record.operation.repository)
        if repository is not None and record.operation.kind == BACKUP:
            draft.upsert(draft.tables.backup_repositories, replace(repository, error=error))


def _taken_name(draft: Draft, records: list[DynamicVolume]) -> str:
    """A name that a copy is about to take, but that an unrelated volume on its node has; or ""."""
    own = {record.key for record in records}
    for record in records:
        future_key = (record.namespace, record.copy_of, record.node_id)
        if record.copy_of and future_key not in own and future_key in draft.tables.volumes:
            return record.copy_of
    return ""


def _stop_users(
    draft: Draft, records: list[DynamicVolume], operation: VolumeOperation, *, is_switch: bool
) -> set[str]:
    """End the users that are not paused. Returns the ids of the jobs of all users."""
    volumes = Volumes(draft.tables)
    is_leaving = operation.source_node_id != operation.target_node_id
    users = volumes.users(records, leaving=is_leaving)
    for user in users:
        job = draft.tables.jobs.get((user.namespace, user.job_id))
        if job is not None and job.is_one_off:
            if operation.kind != BACKUP:
                stop_user(draft, user)
            continue
        is_batch = job is not None and job.type in (JobType.BATCH, JobType.SYSBATCH)
        if is_batch and Step.STOP in operation.steps:
            continue  # this batch job began after the step `wait`; the node waits until it has finished
        group = volumes.group_of(user)
        must_end = is_leaving and (is_switch or group is None or ends_before_move(group))
        if must_end or not operation.pauses:
            stop_user(draft, user)
    return {user.job_id for user in users}


def _switch(draft: Draft, records: list[DynamicVolume]) -> None:
    """Give each copy the name and id of its volume, and keep the old directory as a superseded copy."""
    table = draft.tables.volumes
    by_name = {record.name: record for record in records}
    for record in records:
        draft.remove(table, record.key)
    copies = [record for record in records if record.copy_of]
    in_place = [copy for copy in copies if copy.operation is not None and copy.operation.in_place]
    _move_path_bindings(draft, [(by_name[copy.copy_of], copy) for copy in in_place])
    for copy in copies:
        old = by_name[copy.copy_of]
        if copy in in_place and copy.node_id == old.node_id:
            _keep_swapped(draft, old, copy)
            found_anew(draft, old)
            continue
        # above both, so that a late report about one directory is never taken for the other
        revision = max(old.revision, copy.revision) + 1
        current = replace(
            copy,
            id=old.id,
            name=old.name,
            copy_of="",
            backup=old.backup,
            backup_tried_ns=old.backup_tried_ns,
            awaits_first_backup=old.awaits_first_backup,
            create_index=old.create_index,
        )
        superseded = replace(
            old,
            id=copy.id,
            directory=old.storage_id,
            name=f"{old.name}.replaced-{copy.id[:8]}",
            copy_of=old.name,
            superseded_by=copy.place,
            backup=None,
            operation=None,
        )
        has_moved = copy.operation is not None and copy.operation.kind == MOVE
        if has_moved and draft.tables.feature_level >= since.PAUSES:
            superseded = replace(superseded, moved_ns=draft.tables.calendar.day_ns(draft.time_ns))
        if old.is_unfilled and old.state == READY:
            superseded = replace(superseded, state=DELETING)
        for record in (current, superseded):
            draft.put(table, replace(record, revision=revision, modify_index=draft.index))
        move_bindings(draft, old, copy.node_id)
        found_anew(draft, current)


def _keep_swapped(draft: Draft, volume: DynamicVolume, copy: DynamicVolume) -> None:
    """The volume's directory has the restored files now, and the copy has the previous ones."""
    assert volume.operation is not None
    # the directory may be on a new disk
    current = replace(volume, restored_in_place=volume.operation.id, adoption=Adoption.ANY, is_unfilled=False)
    superseded = replace(
        copy, name=f"{volume.name}.replaced-{copy.id[:8]}", superseded_by=volume.place, operation=None
    )
    for record in (current, superseded):
        draft.put(
            draft.tables.volumes, replace(record, revision=record.revision + 1, modify_index=draft.index)
        )


def _move_path_bindings(draft: Draft, restored: Sequence[tuple[DynamicVolume, DynamicVolume]]) -> None:
    """Let a group follow its host paths to another node, if all of them are in these volumes and their copies."""
    if not restored:
        return
    old, copy = restored[0]
    directories = [volume.host_path for volume, _ in restored]
    for row in list(draft.tables.bindings.values()):
        job = draft.tables.jobs.get((row.namespace, row.job_id))
        if job is None or row.namespace != old.namespace:
            continue
        following = {group.name for group in job.task_groups if has_all_paths_in(group, directories)}
        bindings = tuple(
            replace(binding, node_id=copy.node_id)
            if not binding.volume and binding.node_id == old.node_id and binding.group in following
            else binding
            for binding in row.bindings
        )
        if bindings != row.bindings:
            draft.put(draft.tables.bindings, replace(row, bindings=bindings))


def move_bindings(draft: Draft, volume: DynamicVolume, node_id: str) -> None:
    """Point the bindings to a volume at its new node."""
    rows = [row for row in draft.tables.bindings.values() if row.namespace == volume.namespace]
    for row in rows:
        moved = tuple(
            replace(binding, node_id=node_id) if binding.is_to(volume) else binding
            for binding in row.bindings
        )
        if moved != row.bindings:
            draft.put(draft.tables.bindings, replace(row, bindings=moved))


@applies(BackupRepositoryCreate)
def apply_repository_create(draft: Draft, command: BackupRepositoryCreate) -> None:
    """Store a new repository. An existing one keeps its password."""
    row = command.repository
    if row.secret is None or row.secret.key_id not in draft.tables.root_keys:
        draft.changes.result = Conflict(
            "the key for the repository's password was replaced meanwhile; try again"
        )
    elif row.key not in draft.tables.backup_repositories:
        draft.upsert(draft.tables.backup_repositories, row)


@applies(BackupRepositoryUpdate)
def apply_repository_update(draft: Draft, command: BackupRepositoryUpdate) -> None:
    """Store the result of a backup, or the snapshots that a restore has seen."""
    if (row := draft.tables.backup_repositories.get(command.key)) is None:
        return
    snapshots = command.snapshots
    if command.details is not None:
        row = row.with_details(command.details, Volumes(draft.tables).writer)
        snapshots = {each.id: each.time_ns for each in command.details}
    if snapshots is not None:
        keep_for_snapshots(draft, row, snapshots)
        have_all_vanished = bool(row.snapshots) and not snapshots and not row.may_be_missing
        lost_ns = row.newest_ns if have_all_vanished else row.lost_ns
        row = replace(row, snapshots=snapshots, lost_ns=lost_ns, may_be_missing=False)
    for field in ("error", "warning", "verified_day", "shrunk", "is_damaged", "marker", "may_be_missing"):
        if (value := getattr(command, field)) is not None:
            row = replace(row, **{field: value})
    draft.upsert(draft.tables.backup_repositories, row)


@applies(BackupTargetTakeOver)
def apply_take_over(draft: Draft, command: BackupTargetTakeOver) -> None:
    """Record when this cluster has taken over a backup target.

    The target counts as changed, so that the next snapshot of the state tells its readers at once.
    """
    targets = draft.tables.stored["backup_targets"].rows
    if (target := targets.get(command.name)) is not None:
        writer = Volumes(draft.tables).writer
        took_over_ns = writer.took_over_ns | {command.name: command.day_ns}
        draft.put(draft.tables.backup_writer, replace(writer, took_over_ns=took_over_ns))
        draft.upsert(targets, target)
