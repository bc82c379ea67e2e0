"""Reads dynamic host volumes: which one a placement would use, its writers, and the claims on it. Pure."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.host_paths import stays_with_local_paths, writes_locally
from daemon.model.storage.local_data import leaves_anonymous_volume_unused
from daemon.model.storage.path_mounts import is_reached_by_path, written_by_path, written_subpaths
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.volume import (
    DELETING,
    SINGLE_WRITER,
    Binding,
    DynamicVolume,
    JobBindings,
    ReservedRoom,
    VolumeClaim,
    VolumeKind,
    VolumeWriter,
    anonymous_name,
    bindings_in_force,
    bound_id,
    modes,
    requests_of,
    source_of,
)
from daemon.state import since
from daemon.state.csi import CSITables
from daemon.state.table import Table
from daemon.state.tables import Tables


class Volumes:
    """A view of the tables; cheap to make."""

    __slots__ = ("_tables",)

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    @property
    def csi(self) -> CSITables:
        return CSITables(self._tables)

    def all(self) -> list[DynamicVolume]:
        """Every volume, sorted by namespace, name and node."""
        rows = self._tables.volumes.values()
        return sorted(rows, key=lambda row: (row.namespace, row.name, row.node_id))

    def get(self, namespace: str, name: str, node_id: str) -> DynamicVolume | None:
        return self._tables.volumes.get((namespace, name, node_id))

    def bound_jobs(self, volume: DynamicVolume) -> list[str]:
        """The ids of the jobs that have their data in it."""
        rows = (row for row in self._tables.bindings.values() if row.namespace == volume.namespace)
        bound = {row.job_id for row in rows if any(each.is_to(volume) for each in row.bindings)}
        return sorted(bound.union(self.path_writers(volume)))

    def _has_path_users(self, volume: DynamicVolume) -> bool:
        return self._tables.feature_level >= since.PATHS and is_reached_by_path(volume)

    def path_users(self, volume: DynamicVolume) -> list[Allocation]:
        """The allocations that mount a registered directory writable by its path, until they have ended on the node."""
        if not self._has_path_users(volume):
            return []
        users = []
        for alloc in self._tables.allocs.present_on(volume.node_id):
            if alloc.namespace != volume.namespace:
                continue
            group = self.group_of(alloc)
            if group is not None and written_by_path(group, volume):
                users.append(alloc)
        return users

    def path_writers(self, volume: DynamicVolume) -> list[str]:
        """The ids of their jobs, and of those that would do so when they start again on the volume's node."""
        if not self._has_path_users(volume):
            return []
        job_ids = {alloc.job_id for alloc in self.path_users(volume)}
        for job in self._tables.jobs.values():
            if job.namespace != volume.namespace:
                continue
            if not any(written_by_path(group, volume) for group in job.task_groups):
                continue
            node_ids = {binding.node_id for binding in self.bindings(*job.key)}
            node_ids.update(alloc.node_id for alloc in self._newest_allocs(job.key))
            if volume.node_id in node_ids:
                job_ids.add(job.id)
        return sorted(job_ids)

    def written_by_path(self, job: Job, group: TaskGroup, node_id: str) -> list[DynamicVolume]:
        """The registered directories of a node that a group would write there by their paths."""
        on_node = (row for row in self._tables.volumes.values() if row.node_id == node_id)
        own = (row for row in on_node if row.namespace == job.namespace and self._has_path_users(row))
        return [row for row in own if written_by_path(group, row)]

    def jobs_with_data_in(self, volume: DynamicVolume) -> list[Job]:
        job_ids = {*self.bound_jobs(volume), *(writer.job_id for writer in self.writers(volume))}
        return list(filter(None, (self._tables.jobs.get((volume.namespace, job_id)) for job_id in job_ids)))

    def written_subpaths(self, volume: DynamicVolume, reverted: Job | None = None) -> set[str]:
        """What the jobs that have their data in a volume write there; "": all of it, also if no job is known.

        `reverted`: a version that is about to replace the current one of its job.
        """
        current = self.jobs_with_data_in(volume)
        jobs = [reverted if reverted is not None and reverted.id == job.id else job for job in current]
        if not jobs:
            return {""}
        return {path for job in jobs for group in job.task_groups for path in written_subpaths(group, volume)}

    def is_left_by(self, volume: DynamicVolume, job_id: str) -> bool:
        """Whether the job exists, and neither its current version nor one of its allocations asks for the volume."""
        job = self._tables.jobs.get((volume.namespace, job_id))
        if job is None or any(alloc.job_id == job_id for alloc, _ in self.uses(volume)):
            return False
        if job_id in self.path_writers(volume):
            return False
        requests = (request for group in job.task_groups for request in requests_of(job.id, group))
        # the volumes of a request with `per_alloc` are named STEM[INDEX]
        names = (volume.name, volume.name.rpartition("[")[0])
        return not any((request.source or request.name) in names for request in requests)

    def is_vacant(self, volume: DynamicVolume) -> bool:
        """Whether it was created for anonymous volumes that no container has, and all its backups are empty."""
        if volume.kind is not VolumeKind.ANONYMOUS:
            return False
        rows = (row for row in self.repositories.values() if row.volume_id == volume.id)
        snapshots = [snapshot for row in rows for snapshot in row.listed]
        if not snapshots or any(snapshot.size_bytes != 0 or snapshot.files for snapshot in snapshots):
            return False
        jobs = (job for job in self._tables.jobs.values() if job.namespace == volume.namespace)
        groups = [
            group
            for job in jobs
            for group in job.task_groups
            if anonymous_name(job.id, group.name) == volume.name
        ]
        return bool(groups) and all(map(leaves_anonymous_volume_unused, groups))

    def to_drain(self, node_id: str) -> list[DynamicVolume]:
        """The volumes that a drain moves off the node.

        Registered directories stay. So does a volume whose name exists on other nodes too, unless a job is
        bound to it. A database with standbys gets a new one instead.
        """
        rows = [row for row in self.all() if not row.copy_of and row.state != DELETING]
        counts = Counter((row.namespace, row.name) for row in rows)
        movable = (
            row for row in rows if row.node_id == node_id and row.plugin_id and not self.is_replicated(row)
        )
        return [row for row in movable if counts[row.namespace, row.name] == 1 or self.bound_jobs(row)]

    def is_replicated(self, volume: DynamicVolume) -> bool:
        """Whether it is one of a database that has standbys, or is to get them."""
        for row in self._tables.databases.values():
            if (row.namespace, row.volume) == volume.key[:2]:
                job = self._tables.jobs.get((row.namespace, row.job_id))
                group = job.group(row.group) if job is not None else None
                wants_standby = (
                    group is not None and group.postgres is not None and group.postgres.standby > 0
                )
                named = (each for each in self._tables.volumes.values() if each.key[:2] == volume.key[:2])
                return wants_standby or any(each.is_standby for each in named)
        return False

    def find(self, prefix: str) -> list[DynamicVolume]:
        """The volumes whose ids begin like this."""
        return [row for row in self._tables.volumes.values() if row.id.startswith(prefix)]

    def claims_on(self, volume: DynamicVolume) -> list[VolumeClaim]:
        """The claims of all jobs on one volume."""
        return [each for each in self.all_claims() if each.volume_id == volume.id]

    def all_claims(self) -> Iterator[VolumeClaim]:
        """The claims of all jobs."""
        return (each for claims in self._tables.claims.values() for each in claims)

    def uses(self, volume: DynamicVolume) -> Iterator[tuple[Allocation, VolumeRequest]]:
        """The allocations that have the volume, until they have ended on the node."""
        for alloc in self._tables.allocs.present_on(volume.node_id):
            if alloc.namespace == volume.namespace:
                for request in self._requests(alloc):
                    is_csi = (
                        request.type == "csi" and volume.name in alloc.allocated_resources.shared.csi_volumes
                    )
                    if source_of(request, alloc.index) == volume.name and not is_csi:
                        yield alloc, request

    def users(self, volumes: Sequence[DynamicVolume], *, leaving: bool) -> list[Allocation]:
        """The allocations that must stop. If the volumes are `leaving` their node, colocated jobs stop whole."""
        users = {alloc.id: alloc for volume in volumes for alloc, _ in self.uses(volume)}
        users |= {alloc.id: alloc for volume in volumes for alloc in self.path_users(volume)}
        if leaving:
            users |= {alloc.id: alloc for volume in volumes for alloc in self._colocated_with(volume)}
        return [users[alloc_id] for alloc_id in sorted(users)]

    def _colocated_with(self, volume: DynamicVolume) -> Iterator[Allocation]:
        """The allocations on a volume's node whose job has `colocate`, and refers to the volume in any group."""
        for alloc in self._tables.allocs.present_on(volume.node_id):
            job = self._tables.jobs.get((alloc.namespace, alloc.job_id))
            if job is None or not job.colocate:
                continue
            if any(used.id == volume.id for used in self.of_job(job)):
                yield alloc

    def in_operation(self, operation_id: str) -> list[DynamicVolume]:
        """The records of an operation that has not ended."""
        rows = self._tables.volumes.values()
        found = (each for each in rows if each.operation and each.step and each.operation.id == operation_id)
        return sorted(found, key=lambda each: each.key)

    @property
    def repositories(self) -> Table[str, BackupRepository]:
        return self._tables.backup_repositories

    @property
    def writer(self) -> BackupWriter:
        """This cluster as a writer of backups. It is stored only when it differs from what the cluster's id says."""
        return self._tables.backup_writer.get("") or BackupWriter(id=self._tables.cluster_id[:8])

    def room_of_others(self, namespace: str = "", job_id: str = "") -> tuple[ReservedRoom, ...]:
        """What moves and restores have reserved, except for this job."""
        rows = self._tables.reserved_room
        if not len(rows):
            return ()
        return tuple(row for row in rows.values() if row.namespace != namespace or job_id not in row.job_ids)

    def awaiting(self, room: ReservedRoom) -> Iterator[Allocation]:
        """The allocations that had to end, and whose replacements have not taken the room yet."""
        for job_id in room.job_ids:
            newest = self._newest_allocs((room.namespace, job_id))
            yield from (each for each in newest if each.awaits_replacement)

    def lost_with_their_data(self) -> Iterator[Allocation]:
        """The allocations that can be replaced only when their node returns, or their data is restored."""
        tables = self._tables
        if tables.feature_level < since.PAUSES:
            return
        for row in tables.bindings.values():
            on_lost_nodes = [binding for binding in row.bindings if self._is_node_lost(binding.node_id)]
            job = tables.jobs.get((row.namespace, row.job_id))
            if not on_lost_nodes or job is None or job.stop:
                continue
            places = {
                (group.name, binding.index, binding.node_id)
                for group in job.task_groups
                for binding in bindings_in_force(job, group, on_lost_nodes)
                if binding.index < group.count
            }
            for alloc in self._newest_allocs(job.key):
                if (
                    alloc.is_lost_without_replacement
                    and (alloc.task_group, alloc.index, alloc.node_id) in places
                ):
                    yield alloc

    def _is_node_lost(self, node_id: str) -> bool:
        node = self._tables.nodes.get(node_id)
        return node is not None and node.lost

    def _newest_allocs(self, job: tuple[str, str]) -> Iterable[Allocation]:
        """The newest of a job's allocations with each name."""
        allocs = self._tables.allocs.by_job(job, brief=True)
        return {each.name: each for each in sorted(allocs, key=lambda each: each.create_index)}.values()

    def bound_id(self, job: Job) -> str:
        """The job id under which a job has its bindings.

        A dispatched job shares the bindings of its parent. It has its own if it keeps host paths or anonymous
        volumes, or if the parent has none and several of the job's volumes have the same name.
        """
        bindings = self._tables.bindings
        if not job.dispatched or self._tables.feature_level < since.PAUSES or job.key in bindings:
            return bound_id(job)  # the basic rule, in daemon/model/storage/volume.py
        if any(group.sticky_node or group.keep_anonymous_volumes for group in job.task_groups):
            return job.id
        if (job.namespace, job.parent_id) in bindings:
            return job.parent_id
        names = [volume.name for volume in self.of_job(job)]
        return job.parent_id if len(names) == len(set(names)) else job.id

    def bindings(self, namespace: str, job_id: str) -> tuple[Binding, ...]:
        """Where the allocation indexes of a job have their data."""
        job = self._tables.jobs.get((namespace, job_id))
        row = self._tables.bindings.get((namespace, self.bound_id(job) if job is not None else job_id))
        return row.bindings if row is not None else ()

    def updated_bindings(self, job: Job, allocs: Iterable[Allocation]) -> JobBindings | None:
        """The job's bindings, updated with where these allocations have their data; None if nothing changes."""
        if job.type in (JobType.SYSTEM, JobType.SYSBATCH):
            return None
        before = self.bindings(*job.key)
        found = {(each.group, each.index, each.volume): each for each in before}
        for alloc in allocs:
            if (group := job.group(alloc.task_group)) is None:
                continue
            names = [
                volume.name
                for request, volume in self.asked_for(job, group, alloc.node_id, alloc.index)
                if request.binds and not volume.is_standby
            ]
            index = alloc.index
            if group.postgres is not None:
                # for the day on which it loses that block
                names, index = [name for name in names if name == group.database_volume], 0
            if group.sticky_node:
                names.append("")  # the binding to host paths has no name
            for name in names:
                found[group.name, index, name] = Binding(
                    group=group.name, index=index, volume=name, node_id=alloc.node_id
                )
        after = tuple(found.values())
        return None if after == before else replace(self._bindings_row(job), bindings=after)

    def _bindings_row(self, job: Job) -> JobBindings:
        job_id = self.bound_id(job)
        stored = self._tables.bindings.get((job.namespace, job_id))
        return stored or JobBindings(namespace=job.namespace, job_id=job_id)

    def with_local_paths(self, job: Job) -> JobBindings | None:
        """The job's bindings, updated with what its nodes say about its host paths; None if nothing changes."""
        row = self._bindings_row(job)
        found = {(each.group, each.index, each.volume): each for each in row.bindings}
        started = (alloc for alloc in self._tables.allocs.by_job(job.key) if alloc.began)
        newest = {alloc.name: alloc for alloc in sorted(started, key=lambda alloc: alloc.create_index)}
        for alloc in newest.values():
            group = self.group_of(alloc)
            current = job.group(alloc.task_group)
            node = self._tables.nodes.get(alloc.node_id)
            if group is None or current is None or node is None or alloc.create_index < row.released_index:
                continue
            if not stays_with_local_paths(job, current):
                continue
            key = group.name, alloc.index, ""
            if alloc.terminal and key in found:
                continue  # a restore may have taken the data to another node since
            is_local = writes_locally(group, node.attributes)
            if is_local:
                found[key] = Binding(group=group.name, index=alloc.index, node_id=node.id, is_implied=True)
            elif is_local is not None:
                found.pop(key, None)
        after = tuple(found.values())
        return None if after == row.bindings else replace(row, bindings=after)

    def earlier_bindings(self) -> list[JobBindings]:
        """The bindings for allocations that were placed before the cluster recorded bindings.

        If several allocations have the same index, a live one takes precedence, and then the newest.
        """
        by_job: dict[tuple[str, str], list[Allocation]] = {}
        for node_id in {each.node_id for each in self._tables.volumes.values()}:
            for alloc in self._tables.allocs.by_node(node_id):
                by_job.setdefault((alloc.namespace, alloc.job_id), []).append(alloc)
        rows = []
        for key in sorted(by_job):
            job = self._tables.jobs.get(key)
            if job is None:
                continue
            winners_last = sorted(
                by_job[key], key=lambda alloc: (not alloc.terminal, alloc.create_index, alloc.id)
            )
            if row := self.updated_bindings(job, winners_last):
                rows.append(row)
        return rows

    def in_use(self, volume: DynamicVolume) -> str:
        """Why the volume may not be changed now; "" when it may."""
        if volume.operation is not None and volume.step:
            return (
                f"is busy with a {volume.operation.kind}; wait for it, or end it with `encamp volume cancel`"
            )
        jobs = sorted({alloc.job_id for alloc, _ in self.uses(volume)})
        return f"is in use; stop job {', '.join(jobs)} first" if jobs else ""

    def other_users(self, namespace: str, job_id: str) -> dict[str, str]:
        """By the name of a volume, another job of which a kept version refers to it. Launches are no other jobs."""
        users: dict[str, str] = {}
        for job in self._tables.jobs.values():
            if job.namespace == namespace and job_id not in (job.id, job.parent_id):
                users |= {volume.name: job.id for volume in self.of_job(*self._tables.versions(job.key))}
        return users

    def claims(self, namespace: str, job_id: str) -> tuple[VolumeClaim, ...]:
        """The claims of a job's sticky groups."""
        return self._tables.claims.get((namespace, job_id)) or ()

    def of_job(self, job: Job, *older: Job) -> tuple[DynamicVolume, ...]:
        """The volumes that the job's groups may refer to, on all nodes."""
        if not len(self._tables.volumes):
            return ()
        groups = (group for version in (job, *older) for group in version.task_groups)
        requests = [request for group in groups for request in requests_of(job.id, group)]
        if not requests:
            return ()
        names = {request.source or request.name for request in requests if not request.per_alloc}
        # the volumes of these requests are named STEM[INDEX]
        stems = {request.source or request.name for request in requests if request.per_alloc}
        in_namespace = (row for row in self.all() if row.namespace == job.namespace)
        return tuple(row for row in in_namespace if row.name in names or row.name.rpartition("[")[0] in stems)

    def writers(self, volume: DynamicVolume) -> tuple[VolumeWriter, ...]:
        """The groups that have it mounted read-write, until their allocations have ended on the node."""
        found = {}
        for alloc, request in self.uses(volume):
            if not request.read_only:
                writer = VolumeWriter(
                    namespace=alloc.namespace,
                    job_id=alloc.job_id,
                    task_group=alloc.task_group,
                    exclusive=modes(request)[0] == SINGLE_WRITER,
                )
                found[(writer.job_id, writer.task_group, writer.exclusive)] = writer
        return tuple(found[key] for key in sorted(found))

    def asked_for(
        self, job: Job, group: TaskGroup, node_id: str, index: int
    ) -> Iterator[tuple[VolumeRequest, DynamicVolume]]:
        """The dynamic volumes that an allocation with that number would use there. Static ones take precedence."""
        node = self._tables.nodes.get(node_id)
        for request in requests_of(job.id, group):
            name = source_of(request, index)
            if request.type == "csi" and self.csi.get((job.namespace, name)) is not None:
                continue
            volume = self._tables.volumes.get((job.namespace, name, node_id))
            is_static = node is not None and name in node.host_volumes
            if volume is not None and not is_static:
                yield request, volume

    def group_of(self, alloc: Allocation) -> TaskGroup | None:
        """The allocation's group, in the version of the job that it runs."""
        job = self._tables.version((alloc.namespace, alloc.job_id), alloc.job_version)
        return job.group(alloc.task_group) if job is not None else None

    def _requests(self, alloc: Allocation) -> list[VolumeRequest]:
        group = self.group_of(alloc)
        return requests_of(alloc.job_id, group) if group is not None else []
