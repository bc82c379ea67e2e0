"""Job.RevertWithData: returns a job to an earlier version, and its volumes to a backup of that, in one switch."""

import shlex
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from daemon.api import catalog as api
from daemon.api.base import Empty
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.storage.local_data import leaves_anonymous_volume_unused
from daemon.model.storage.path_mounts import written_by_path
from daemon.model.storage.snapshots import Snapshot, taken_together
from daemon.model.storage.volume import DynamicVolume, anonymous_name
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.moves import backed_up_together
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.jobs.versions import revert_entry
from daemon.state.commands import JobRegister
from daemon.state.job_versions import same_release
from daemon.state.state import State


class _Prepared(NamedTuple):
    plan: api.DataRevertPlan
    records: tuple[DynamicVolume, ...]
    entry: JobRegister


class DataRollbackEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_PLAN_DATA_REVERT)
    async def plan(self, request: api.DataRevertRequest, call: Call) -> api.DataRevertPlan:
        return self._prepare(request, call).plan

    @handles(api.JOB_REVERT_WITH_DATA)
    async def revert(self, request: api.DataRevertRequest, call: Call) -> Empty:
        """Begin the restore whose switch also registers the version."""
        prepared = self._prepare(request, call)
        return Empty(index=await self._leader().volumes.begin_with_revert(prepared.records, prepared.entry))

    def _prepare(self, request: api.DataRevertRequest, call: Call) -> _Prepared:
        """Raises: NotFound, InvalidInput, Conflict."""
        state = self._context.state
        job: Job = call.target
        call.require("host-volume-restore", job.namespace)
        entry, warnings = revert_entry(self._context, self._admission, request, call)
        earlier = state.job_version(*job.key, request.job_version)
        assert earlier is not None
        written = _written_volumes(state, earlier)
        volumes = _one_set(state, earlier, [volume for volume in written if volume.backup is not None])
        rows = {volume.name: stored_repository(state, volume) for volume in volumes}
        snapshot = _backup_of(state, earlier, volumes, request.snapshot)
        repositories = {name: row.key for name, row in rows.items() if row is not None}
        restore = api.VolumeRestoreRequest(id=volumes[0].id, snapshot=snapshot.id, in_place=True)
        records = self._leader().volumes.planner().restore(volumes, None, repositories, restore)
        writers = {job_id for volume in volumes for job_id in state.volumes.bound_jobs(volume)}
        plan = api.DataRevertPlan(
            index=state.index,
            volume_id=volumes[0].id,
            snapshot=snapshot,
            restored=tuple(volume.name for volume in volumes),
            kept=tuple(volume.name for volume in written if volume.backup is None),
            other_jobs=tuple(sorted(writers - {job.id})),
            warnings=warnings,
        )
        return _Prepared(plan, records, entry)


def _written_volumes(state: State, job: Job) -> list[DynamicVolume]:
    """The volumes in which this version of a job keeps data."""
    anonymous = {
        anonymous_name(job.id, group.name)
        for group in job.task_groups
        if group.keep_anonymous_volumes and not leaves_anonymous_volume_unused(group)
    }
    requests = (request for group in job.task_groups for request in group.volumes.values())
    names = {request.source or request.name for request in requests if not request.read_only}

    def is_written(volume: DynamicVolume) -> bool:
        if volume.name in anonymous:
            return True
        is_named = volume.name.partition("[")[0] in names
        is_mounted = is_named or any(written_by_path(group, volume) for group in job.task_groups)
        return is_mounted and job.id in state.volumes.bound_jobs(volume)

    return [
        volume for volume in state.volumes.all() if volume.namespace == job.namespace and is_written(volume)
    ]


def _one_set(state: State, job: Job, volumes: list[DynamicVolume]) -> list[DynamicVolume]:
    """Raises Conflict, unless one backup reads all of them."""
    if not volumes:
        raise Conflict(
            f'that version of job "{job.id}" writes to no volume with a backup block; `encamp help backups` shows how '
            "to add one"
        )
    together = {volume.key for volume in backed_up_together(state, volumes[0])}
    if apart := [volume.name for volume in volumes if volume.key not in together]:
        commands = [f"encamp job stop {shlex.quote(job.id)}", *_restore_commands(state, job, volumes)]
        raise Conflict(
            f'the volumes "{volumes[0].name}" and "{apart[0]}" are backed up apart, so they cannot return in one '
            f"pause. Run `{'`, `'.join(commands)}`, and then roll back without -with-data"
        )
    return volumes


def _restore_commands(state: State, earlier: Job, volumes: Sequence[DynamicVolume]) -> Iterator[str]:
    """Each names its snapshot, because the newest one may have the data of the bad release. Raises: Conflict."""
    remaining = list(volumes)
    while remaining:
        keys = {volume.key for volume in backed_up_together(state, remaining[0])} | {remaining[0].key}
        together = [volume for volume in remaining if volume.key in keys]
        remaining = [volume for volume in remaining if volume.key not in keys]
        snapshot = _backup_of(state, earlier, together, "")
        for volume in together:
            (own,) = taken_together(_listings(state, [volume]), snapshot.backup_id).values()
            yield f"encamp volume restore -in-place -snapshot {own.id} {volume.id[:8]}"


def _listings(state: State, volumes: Sequence[DynamicVolume]) -> dict[str, list[Snapshot]]:
    rows = {volume.name: stored_repository(state, volume) for volume in volumes}
    return {name: row.listed if row is not None else [] for name, row in rows.items()}


def _backup_of(state: State, earlier: Job, volumes: Sequence[DynamicVolume], wanted: str) -> Snapshot:
    """A snapshot of the newest backup that has all volumes, and was taken under that release. Raises: Conflict."""
    numbers = {
        version.version for version in state.job_versions(*earlier.key) if same_release(version, earlier)
    }
    listings = _listings(state, volumes)
    lineage = state.volumes.writer.lineage

    def is_of_release(snapshot: Snapshot) -> bool:
        releases = (release for release in snapshot.releases if release.is_of(earlier))
        return snapshot.cluster in lineage and any(release.version in numbers for release in releases)

    name, own = next(iter(listings.items()))
    for snapshot in reversed(own):
        is_wanted = snapshot.id == wanted[:8] if wanted else is_of_release(snapshot)
        if is_wanted and snapshot.backup_id and taken_together(listings, snapshot.backup_id):
            return snapshot
    which = f"the snapshot {wanted}" if wanted else f"version {earlier.version}"
    raise Conflict(
        f"no backup of {', '.join(listings)} is known for {which}; choose one from `encamp volume backups {name}` "
        "with -snapshot. `encamp deploy -backup` takes one before a release"
    )
