"""Commands about dynamic host volumes. Pure."""

from typing import ClassVar

from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import (
    DynamicVolume,
    ReservedRoom,
    Step,
    VolumeClaim,
)
from daemon.state.commands.base import Command
from daemon.state.commands.jobs import JobRegister


class VolumesPut(Command, frozen=True, kw_only=True):
    """Create or change records of dynamic host volumes: all of them, or none.

    A record with a revision has the `modify_index` of the one that it was made from, and replaces only that one.
    """

    volumes: tuple[DynamicVolume, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumesForget(Command, frozen=True, kw_only=True):
    """Remove records of dynamic host volumes, with the claims on them."""

    volume_ids: tuple[str, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumeClaimRemove(Command, frozen=True, kw_only=True):
    """Remove one claim of a sticky group."""

    claim: VolumeClaim
    evaluations: tuple[Evaluation, ...] = ()


class BindingsRelease(Command, frozen=True, kw_only=True):
    """Remove a job's bindings and claims to the volumes of one name; "": its bindings to host paths."""

    namespace: str
    job_id: str
    volume: str = ""
    evaluations: tuple[Evaluation, ...] = ()


class HostPathsBind(Command, frozen=True, kw_only=True):
    """Bring a job's bindings in line with what its nodes say about the host paths that it writes to."""

    since: ClassVar[int] = 7

    namespace: str
    job_id: str


class VolumeOperationBegin(Command, frozen=True, kw_only=True):
    """Begin an operation. Each record has the `modify_index` of the one that it was made from; a copy has 0."""

    volumes: tuple[DynamicVolume, ...]
    room: ReservedRoom | None = None


class RoomRelease(Command, frozen=True, kw_only=True):
    """End the reservation of a move or restore."""

    key: tuple[str, str, str]


class VolumeSwitch(Command, frozen=True, kw_only=True):
    """Copies that a node has already replace their volumes. All have the `modify_index` at which that was decided."""

    records: tuple[DynamicVolume, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumeStepEnd(Command, frozen=True, kw_only=True):
    """One record has performed a step, or the operation has failed. `step` None: at whichever step."""

    operation_id: str
    volume_id: str = ""
    step: Step | None = None
    #: the next step would stop the users, and does not begin before another entry without this flag.
    awaits_budget: bool = False
    error: str = ""
    is_interrupted: bool = False
    warning: str = ""
    #: by the name of each volume, the snapshot that was stored, or that will be restored.
    snapshots: dict[str, str] = {}
    #: stored only if the entry stops the users, or lets them start.
    evaluations: tuple[Evaluation, ...] = ()
    #: for an operation with a `reverted_job`; applied only if the entry is the switch.
    revert: JobRegister | None = None


class BackupRepositoryCreate(Command, frozen=True, kw_only=True):
    """Store a repository with its password."""

    repository: BackupRepository


class BackupRepositoryUpdate(Command, frozen=True, kw_only=True):
    """Change the fields of a repository that are not None."""

    newer: ClassVar[dict[str, int]] = {"marker": 7, "may_be_missing": 7}

    key: str
    snapshots: dict[str, int] | None = None
    error: str | None = None
    #: instead of `snapshots`.
    details: tuple[Snapshot, ...] | None = None
    warning: str | None = None
    verified_day: int | None = None
    shrunk: str | None = None
    is_damaged: bool | None = None
    marker: str | None = None
    may_be_missing: bool | None = None


class BackupTargetTakeOver(Command, frozen=True, kw_only=True):
    """From this time of day on, this cluster manages the snapshots of its predecessors in a target."""

    name: str
    day_ns: int
