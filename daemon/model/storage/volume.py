"""Dynamic host volumes, and claims on them. Pure.

Theory: a dynamic volume is a record in the state, unlike the static volumes of a node's configuration. It is on one
node and belongs to one namespace; other nodes may have volumes of the same name. The state does not store which groups
write to a volume: this follows from the allocations on the node. A claim records that a sticky group has used a volume.
It outlives the allocation, so that the next allocation gets the same data.

The record says what an operator wants, and each wish has a revision. The node carries it out and reports the outcome
of that revision. So a crash of anybody loses nothing, and data is only removed where a record says `deleting`.

A binding records on which node an allocation index has written its data. Unlike a claim, it needs no `sticky`, and it
outlives the job.
"""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Any, ClassVar
lazy import hashlib

from msgspec import field
from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.policies import Constraint
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.host_paths import stays_with_local_paths
from daemon.model.storage.local_data import may_have_anonymous_volume

SINGLE_WRITER = "single-node-single-writer"
ACCESS_MODES = ("single-node-reader-only", "single-node-writer", SINGLE_WRITER, "single-node-multi-writer")
ATTACHMENT_MODES = ("file-system", "block-device")
#: what a volume supports if its specification lists nothing.
USUAL_CAPABILITIES = tuple((mode, ATTACHMENT_MODES[0]) for mode in ACCESS_MODES[:2])
#: what `mount_options` may ask for. None of them lifts a restriction that the node's own mount has.
MOUNT_FLAGS = ("ro", "rw", "noexec", "nosuid", "nodev", "noatime", "nodiratime")
#: a volume that can be mounted. The others wait for their node, or were lost with it.
READY = "ready"
PENDING, UNAVAILABLE, DELETING = "pending", "unavailable", "deleting"
UNFILLED, STANDBY = "unfilled", "standby"
VOLUME_STATES = (PENDING, READY, UNAVAILABLE, DELETING)
#: the plugin that every node has.
MKDIR = "mkdir"
#: these end the names that encamp makes from a job's id; see `VolumeKind`.
FOLDER_SUFFIX = "..folder"
SEEDED_SUFFIX = "..seeded"
ANONYMOUS_SUFFIX = ".anonymous"
MOUNTED_AT_MAX = 50
#: the feature level from which a group with a schedule can keep its anonymous volumes.
SCHEDULED_ANONYMOUS_LEVEL = 7
#: the kinds of operations.
MOVE, RESTORE, BACKUP = "move", "restore", "backup"
#: an operation that only reads which snapshots exist.
LISTING = "listing"


def plugin_attribute(plugin_id: str) -> str:
    """The attribute by which a node says that it has a plugin."""
    return f"plugins.host_volume.{plugin_id}.version"


class Step(StrEnum):
    """A step of an operation."""

    #: copy the files while the users run, and what has changed after they have stopped.
    COPY = "copy"
    SYNC = "sync"
    RESTORE = "restore"
    #: wait until the batch jobs among the users have finished, because they would start over, and then
    #: until the disruption budget allows the stop of the others.
    WAIT = "wait"
    #: wait until all users have ended or, with `pauses`, until their tasks have.
    STOP = "stop"
    #: open the repository, so that no task is stopped for a backup that cannot succeed.
    CHECK = "check"
    BACKUP = "backup"
    #: only in the log, and in records that no node performs any more.
    OFFLINE_BACKUP = "offline-backup"
    PRUNE = "prune"
    #: a first pass over the files while the users run, so that their pause is short.
    UPLOAD = "upload"
    #: the node pauses the users, reads the volumes, and resumes the users without asking a server.
    PAUSED_BACKUP = "paused-backup"
    LIST = "list"
    #: exchange the files of a registered directory for the restored ones.
    SWAP = "swap"

    @property
    def uses_restic(self) -> bool:
        return self not in (Step.COPY, Step.SYNC, Step.WAIT, Step.STOP, Step.SWAP)


class VolumeKind(StrEnum):
    """What a volume is for."""

    ORDINARY = "ordinary"
    #: the whole folder of a Compose project.
    FOLDER = "folder"
    #: a job's files are its first content; see daemon/model/storage/seeds.py.
    SEEDED = "seeded"
    #: it has the anonymous volumes of a group's containers.
    ANONYMOUS = "anonymous"

    @classmethod
    def of_name(cls, name: str) -> VolumeKind:
        """The kind that a volume of this name gets. Job files and requests have only names."""
        suffixes = {FOLDER_SUFFIX: cls.FOLDER, SEEDED_SUFFIX: cls.SEEDED, ANONYMOUS_SUFFIX: cls.ANONYMOUS}
        return next((kind for suffix, kind in suffixes.items() if name.endswith(suffix)), cls.ORDINARY)


class Role(StrEnum):
    """What a record stands for. Tasks mount only an active volume."""

    ACTIVE = "active"
    #: it waits for an import or a restore.
    UNFILLED = "unfilled"
    #: a copy that a move or restore fills.
    INCOMING = "incoming"
    #: the earlier data of a volume.
    SUPERSEDED = "superseded"
    #: a copy that a restored state cannot explain, and that may have the newest data.
    FOUND = "found"


class Adoption(StrEnum):
    """Which directory gives a volume its identity."""

    NONE = ""
    ANY = "any"
    #: its backups have data, so an empty directory may be a bare mount point.
    UNLESS_EMPTY = "unless-empty"
    #: any, because an operator has said so.
    ACCEPTED = "accepted"


class OperationResult(Wire, frozen=True, kw_only=True):
    """How an operation has ended."""

    id: str
    error: str = ""
    warning: str = ""
    snapshot: str = ""


class VolumeOperation(Wire, frozen=True, kw_only=True):
    """A move, restore or backup; see daemon/state/apply/volume_operations.py."""

    newer: ClassVar[dict[str, int]] = {
        "max_freeze_ns": 7,
        "is_base_backup": 7,
        "replay_until_ns": 7,
        "needs_later_write": 7,
        "is_copy": 7,
    }

    id: str
    kind: str
    #: the current step and those after it; (): it has ended.
    steps: tuple[Step, ...] = ()
    #: this record has performed the current step.
    is_step_done: bool = False
    error: str = ""
    #: it has failed only because its node or agent went away, so another attempt may succeed.
    is_interrupted: bool = False
    source_node_id: str = ""
    target_node_id: str = ""
    #: the key of a backup repository, and the snapshot to restore; "": the newest.
    repository: str = ""
    snapshot: str = ""
    #: the jobs that were stopped for it.
    jobs: tuple[str, ...] = ()
    #: a backup that the servers have begun: the first one, or one that its `cron` calls for.
    is_scheduled: bool = False
    #: the users keep their allocations until the switch.
    pauses: bool = False
    #: its step `backup` reads the volumes as they were in one freeze of their writers, of at most this length.
    max_freeze_ns: int = 0
    #: this record's database copies its own data, and is neither frozen nor stopped with the others.
    is_base_backup: bool = False
    #: this record's database replays its archived log until this time of day; 0: it replays none.
    replay_until_ns: int = 0
    #: the servers cannot tell until when that log was archived, so only a later write in it proves that it is whole.
    needs_later_write: bool = False
    #: it gets the data of another database.
    is_copy: bool = False
    #: the id of the record that runs restic for all of them, or for those of its node if a backup has several.
    performer: str = ""
    #: the writer whose snapshots are restored.
    cluster: str = ""
    skips_space_check: bool = False
    #: a restore whose volumes were on an unreachable node.
    is_forced: bool = False
    #: this record's data returns to the path of its registered directory.
    in_place: bool = False
    #: the switch also returns this job to an earlier version, and ends all its allocations.
    reverted_job: str = ""
    #: it fills the copy of `job rehearse`, which must leave room for real data.
    is_rehearsal: bool = False
    warning: str = ""
    #: the operation before it, whose caller may not have seen its end yet.
    previous: OperationResult | None = None
    #: when the current step began, or the operation ended.
    modify_time_ns: int = 0

    @property
    def freezes(self) -> bool:
        return self.max_freeze_ns > 0


class DynamicVolume(Wire, frozen=True, kw_only=True):
    """One volume. `capabilities`: the pairs of access mode and attachment mode that it supports."""

    newer: ClassVar[dict[str, int]] = {
        "recorded_kind": 7,
        "recorded_owner": 7,
        "awaits_first_backup": 7,
        "reinstated_from": 7,
        "is_standby": 7,
    }

    id: str
    name: str
    namespace: str = "default"
    node_id: str
    state: str = READY
    host_path: str = ""
    capabilities: tuple[tuple[str, str], ...] = ()
    create_index: int = 0
    modify_index: int = 0
    revision: int = 0
    #: "": the volume was registered; nobody makes or removes its directory.
    plugin_id: str = ""
    node_pool: str = ""
    constraints: tuple[Constraint, ...] = ()
    requested_capacity_min_bytes: int = 0
    requested_capacity_max_bytes: int = 0
    #: 0: there is no limit of its own.
    capacity_bytes: int = 0
    parameters: dict[str, str] = {}
    #: what went wrong.
    state_description: str = ""
    backup: BackupPolicy | None = None
    #: the time of day from which the next scheduled backup is counted.
    backup_tried_ns: int = 0
    #: no backup was tried since it got its `backup` block, or since a restore gave up its newest snapshot. False for
    #: a block from before feature level 7.
    awaits_first_backup: bool = False
    #: the one in progress, or else the last one.
    operation: VolumeOperation | None = None
    #: identifies its data on the node, if `id` does not: a volume keeps its id when it gets another directory.
    directory: str = ""
    #: the name of the volume that it will replace, or whose earlier data it has. No task can mount such a copy.
    copy_of: str = ""
    #: for the earlier data: where the volume went.
    superseded_by: str = ""
    #: if a move has left that data behind: the time of day until which it was in use.
    moved_ns: int = 0
    #: the `superseded_by` that it had until that place was lost, and it became the volume again.
    reinstated_from: str = ""
    #: see daemon/model/storage/directories.py. `adoption` asks the node for a new one.
    identity: str = ""
    adoption: Adoption = Adoption.NONE
    #: it waits for an import or a restore.
    is_unfilled: bool = False
    #: `PROJECT SERVICE PATH` for each mount for which a Compose project has created it.
    mounted_at: tuple[str, ...] = ()
    #: for the copy of a restore: the directory on whose file system it is created, if that is possible.
    beside: str = ""
    #: the id of the last restore in place that has succeeded. Its node undoes the swap of any other.
    restored_in_place: str = ""
    #: it has a standby of the database in the volume of the same name; see daemon/state/databases.py.
    is_standby: bool = False
    #: read `kind` and `owner` instead: requests lack these, and so do all records until every server can store them.
    recorded_kind: VolumeKind | None = field(default=None, name="Kind")
    recorded_owner: str = field(default="", name="Owner")

    @property
    def kind(self) -> VolumeKind:
        """A copy has the kind of its volume."""
        return self.recorded_kind or VolumeKind.of_name(self.copy_of or self.name)

    @property
    def owner(self) -> str:
        """The id of the job that has created it; "": nothing shows that one job has."""
        return self.recorded_owner if self.recorded_kind else _creator(self)

    @property
    def key(self) -> tuple[str, str, str]:
        return self.namespace, self.name, self.node_id

    @property
    def storage_id(self) -> str:
        return self.directory or self.id

    @property
    def step(self) -> Step | None:
        """The current step of its operation."""
        return self.operation.steps[0] if self.operation is not None and self.operation.steps else None

    @property
    def step_to_perform(self) -> Step | None:
        """The current step, if it waits for this record's node."""
        operation = self.operation
        step = self.step
        if operation is None or step is None or operation.is_step_done:
            return None
        if operation.performer and step.uses_restic:
            is_ours = operation.performer == self.id
        elif step in (Step.COPY, Step.SYNC, Step.RESTORE):
            # these steps fill the copy
            is_ours = bool(self.copy_of)
        else:
            is_ours = not self.copy_of
        return step if is_ours else None

    @property
    def place(self) -> str:
        """Where its data is, in the words of `superseded_by`."""
        return f"{self.host_path} on node {self.node_id[:8]}"

    @property
    def role(self) -> Role:
        if not self.copy_of:
            return Role.UNFILLED if self.is_unfilled else Role.ACTIVE
        if self.superseded_by:
            return Role.SUPERSEDED
        # the copy of a failed operation is being deleted
        return Role.INCOMING if self.step or self.state == DELETING else Role.FOUND

    @property
    def is_in_base_backup(self) -> bool:
        return self.operation is not None and self.step is not None and self.operation.is_base_backup

    @property
    def is_offline(self) -> bool:
        """True while an operation needs the volume without users."""
        return self.step in (Step.STOP, Step.SYNC, Step.SWAP, Step.OFFLINE_BACKUP)

    @property
    def status(self) -> str:
        """Its state for people and for placements, which need READY."""
        if self.copy_of and self.state != DELETING:
            return self.role.value
        if self.role is Role.UNFILLED and self.state == READY:
            return UNFILLED
        if self.is_standby and self.state == READY:
            return STANDBY
        return "offline" if self.is_offline else self.state

    def operating(self, **changes: Any) -> DynamicVolume:
        """The record with these changes of its operation."""
        assert self.operation is not None
        return replace(self, operation=replace(self.operation, **changes))

    def is_copy_of(self, volume: DynamicVolume) -> bool:
        return self.copy_of == volume.name and self.namespace == volume.namespace

    def offers(self, request: VolumeRequest) -> bool:
        """True when the volume supports the requested modes."""
        return modes(request) in self.capabilities


def _creator(volume: DynamicVolume) -> str:
    if volume.mounted_at:
        projects = {place.partition(" ")[0] for place in volume.mounted_at}
        return projects.pop() if len(projects) == 1 else ""
    if volume.kind is VolumeKind.ORDINARY:
        return ""
    # a job from whose id encamp makes names has no dot in it
    return (volume.copy_of or volume.name).partition(".")[0]


def with_kind_and_owner(volume: DynamicVolume) -> DynamicVolume:
    return replace(volume, recorded_kind=volume.kind, recorded_owner=volume.owner)


def node_changes(stored: DynamicVolume, wanted: DynamicVolume) -> list[str]:
    """The changed fields that the volume's node must apply, and that therefore need a new revision.

    If either record has a backup block, a field that `wanted` leaves empty does not count as changed.
    """
    names = ("capabilities", "parameters", "requested_capacity_min_bytes", "requested_capacity_max_bytes")
    differing = [name for name in names if getattr(stored, name) != getattr(wanted, name)]
    if stored.backup or wanted.backup:
        return [name for name in differing if getattr(wanted, name)]
    return differing


class VolumeOutcome(Wire, frozen=True, kw_only=True):
    """What came of one revision of a volume on its node."""

    revision: int
    host_path: str = ""
    capacity_bytes: int = 0
    error: str = ""
    identity: str = ""
    is_filled: bool = False


def outdated(place: str) -> str:
    """The error with which a node says where the data of a volume went. Servers compare the whole text."""
    return (
        f"its data is outdated: it was replaced by {place}, which the cluster's restored state does not know; "
        "see `encamp help backups`"
    )


def settled(volume: DynamicVolume, outcome: VolumeOutcome) -> DynamicVolume | None:
    """The record after its node has reported this outcome; None if the volume is now deleted.

    An outcome for another revision changes nothing.
    """
    if outcome.revision != volume.revision:
        return volume
    if volume.state == DELETING:
        return replace(volume, state_description=outcome.error) if outcome.error else None
    if outcome.error:
        return replace(volume, state=UNAVAILABLE, state_description=outcome.error)
    if volume.adoption and outcome.identity:
        volume = replace(volume, identity=outcome.identity, adoption=Adoption.NONE)
    return replace(
        volume,
        is_unfilled=volume.is_unfilled and not outcome.is_filled,
        state=READY,
        state_description="",
        host_path=outcome.host_path,
        capacity_bytes=outcome.capacity_bytes,
    )


class ReservedRoom(Wire, frozen=True, kw_only=True):
    """What the jobs of a move or restore will need on its destination. Other jobs cannot take it."""

    operation_id: str
    node_id: str
    namespace: str
    job_ids: tuple[str, ...]
    #: cpu MHz, memory MB, disk MB, allocations.
    amounts: tuple[int, ...]
    ports: tuple[int, ...] = ()

    @property
    def key(self) -> tuple[str, str, str]:
        return self.node_id, self.namespace, self.operation_id


def ends_before_move(group: TaskGroup) -> bool:
    """Whether its allocations cannot be paused for a move, because a poststop task may write to the volume."""
    return any(
        task.volume_mounts and task.lifecycle and task.lifecycle.hook == "poststop" for task in group.tasks
    )


class VolumeClaim(Wire, frozen=True, kw_only=True):
    """The claim of a sticky group on a volume. It is unmet while its allocation does not run."""

    namespace: str
    job_id: str
    task_group: str
    volume_id: str
    alloc_id: str

    @property
    def id(self) -> str:
        """An id in the form of a UUID, which follows from the fields."""
        text = hashlib.sha256(f"{self.volume_id} {self.alloc_id}".encode()).hexdigest()
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:32]}"


class Binding(Wire, frozen=True, kw_only=True):
    """An allocation index has data on a node: in the volume of this name or, without a name, in host paths."""

    newer: ClassVar[dict[str, int]] = {"is_implied": 7}

    group: str
    index: int = 0
    volume: str = ""
    node_id: str
    #: to host paths that the node has reported as local, in a group without `sticky_node`.
    is_implied: bool = False

    def is_to(self, volume: DynamicVolume) -> bool:
        return self.volume == volume.name and self.node_id == volume.node_id


class JobBindings(Wire, frozen=True, kw_only=True):
    """The bindings of one job."""

    newer: ClassVar[dict[str, int]] = {"released_index": 7}

    namespace: str
    job_id: str
    bindings: tuple[Binding, ...] = ()
    #: when its host paths were released. The allocations from before that imply no new bindings.
    released_index: int = 0


class VolumeWriter(Wire, frozen=True, kw_only=True):
    """A group that has mounted a volume read-write. `exclusive`: as the single writer."""

    namespace: str
    job_id: str
    task_group: str
    exclusive: bool = False


def modes(request: VolumeRequest) -> tuple[str, str]:
    """Access mode and attachment mode of a request, with defaults for those that it leaves out."""
    plain = ACCESS_MODES[0] if request.read_only else ACCESS_MODES[1]
    if request.type == "csi":
        return (plain, ATTACHMENT_MODES[0])
    return (request.access_mode or plain, request.attachment_mode or ATTACHMENT_MODES[0])


def anonymous_name(job_id: str, group: str) -> str:
    """The name of the volume in which a group keeps the anonymous volumes of its containers.

    Scheduled runs, whose ids are `PARENT/...`, share that of their parent.
    """
    return f"{job_id.partition('/')[0]}.{group}{ANONYMOUS_SUFFIX}"


def bound_id(job: Job) -> str:
    """The id under which a job has its bindings. The launches of a periodic job share theirs."""
    return job.parent_id if job.parent_id and not job.dispatched else job.id


def requests_of(job_id: str, group: TaskGroup) -> list[VolumeRequest]:
    """A group's volume requests, including the implied one for its containers' anonymous volumes.

    That implied volume exists only after a container has needed it.
    """
    implied = (
        [VolumeRequest(name=anonymous_name(job_id, group.name))] if may_have_anonymous_volume(group) else []
    )
    return [*group.volumes.values(), *implied]


def source_of(request: VolumeRequest, index: int) -> str:
    """Name of the volume that the allocation with this number requests."""
    source = request.source or request.name
    return f"{source}[{index}]" if request.per_alloc else source


def bindings_in_force(job: Job, group: TaskGroup, bindings: Iterable[Binding]) -> list[Binding]:
    """The bindings that a group must obey: its own, or else those of a removed group, which may have been renamed."""
    if group.postgres is not None:
        return []  # any of its instances may take any of its volumes
    requests = [each for each in requests_of(job.id, group) if each.binds]
    by_index_and_volume: dict[tuple[int, str], list[Binding]] = {}
    for binding in bindings:
        if binding.volume:
            is_used = any(source_of(request, binding.index) == binding.volume for request in requests)
        else:
            # a binding without a volume is to host paths
            is_used = group.sticky_node or (binding.is_implied and stays_with_local_paths(job, group))
        if not is_used:
            continue
        is_own_or_orphaned = binding.group == group.name or job.group(binding.group) is None
        if is_own_or_orphaned:
            by_index_and_volume.setdefault((binding.index, binding.volume), []).append(binding)

    def own_first(binding: Binding) -> int:
        return 0 if binding.group == group.name else 1

    return [min(candidates, key=own_first) for candidates in by_index_and_volume.values()]


def data_nodes(
    job: Job, bindings: Sequence[Binding], volumes: Sequence[DynamicVolume]
) -> dict[str, set[str]]:
    """By node id, the names of the volumes that the job cannot run without; "" stands for host paths."""
    by_node: dict[str, set[str]] = {}
    for group in job.task_groups:
        for binding in bindings_in_force(job, group, bindings):
            if binding.index < group.count:
                by_node.setdefault(binding.node_id, set()).add(binding.volume)
        for request in group.volumes.values() if group.is_wanted else ():
            named = [each for each in volumes if each.name == source_of(request, 0) and not each.is_standby]
            if len(named) == 1:
                by_node.setdefault(named[0].node_id, set()).add(named[0].name)
    return by_node


def shut_out(
    request: VolumeRequest, own_group: tuple[str, str, str], writers: tuple[VolumeWriter, ...]
) -> bool:
    """True when another group writes to the volume, and one of the two requires to be the only writer."""
    if request.read_only:
        return False
    access_mode, _ = modes(request)
    others = (
        writer for writer in writers if (writer.namespace, writer.job_id, writer.task_group) != own_group
    )
    return any(access_mode == SINGLE_WRITER or other.exclusive for other in others)
