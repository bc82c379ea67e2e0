"""Commands about dynamic host volumes. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.backup import BackupRepository
from daemon.model.evaluation import Evaluation
from daemon.model.volume import OPERATIONS_SINCE, DynamicVolume, Step, VolumeClaim
from daemon.state.commands.base import Command


class VolumesPut(Command, frozen=True, kw_only=True):
    """Create or change records of dynamic host volumes: all of them, or none.

    A record with a revision has the `modify_index` of the one that it was made from, and replaces only that one.
    """

    volumes: tuple[DynamicVolume, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumesForget(Command, frozen=True, kw_only=True):
    """Remove records of dynamic host volumes, with the claims on them."""

    newer: ClassVar[dict[str, int]] = {**Command.newer, "evaluations": 2}

    volume_ids: tuple[str, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumeClaimRemove(Command, frozen=True, kw_only=True):
    """Remove one claim of a sticky group."""

    since: ClassVar[int] = 3

    claim: VolumeClaim
    evaluations: tuple[Evaluation, ...] = ()


class BindingsRelease(Command, frozen=True, kw_only=True):
    """Remove a job's bindings and claims to the volumes of one name; "": its bindings to host paths."""

    since: ClassVar[int] = OPERATIONS_SINCE

    namespace: str
    job_id: str
    volume: str = ""
    evaluations: tuple[Evaluation, ...] = ()


class VolumeOperationBegin(Command, frozen=True, kw_only=True):
    """Begin an operation. Each record has the `modify_index` of the one that it was made from; a copy has 0."""

    since: ClassVar[int] = OPERATIONS_SINCE

    volumes: tuple[DynamicVolume, ...]


class VolumeStepEnd(Command, frozen=True, kw_only=True):
    """One record has performed a step, or the operation has failed. `step` None: at whichever step."""

    since: ClassVar[int] = OPERATIONS_SINCE
    newer: ClassVar[dict[str, int]] = {**Command.newer, "awaits_budget": 5}

    operation_id: str
    volume_id: str = ""
    step: Step | None = None
    #: the next step would stop the users, and does not begin before another entry without this flag.
    awaits_budget: bool = False
    error: str = ""
    #: stored only if the entry stops the users, or lets them start.
    evaluations: tuple[Evaluation, ...] = ()


class BackupRepositoryCreate(Command, frozen=True, kw_only=True):
    """Store a repository with its password."""

    since: ClassVar[int] = OPERATIONS_SINCE

    repository: BackupRepository


class BackupRepositoryUpdate(Command, frozen=True, kw_only=True):
    """Change the fields of a repository that are not None."""

    since: ClassVar[int] = OPERATIONS_SINCE

    key: str
    snapshots: dict[str, int] | None = None
    error: str | None = None
