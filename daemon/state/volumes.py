"""Reads dynamic host volumes: which one a placement would use, its writers, and the claims on it. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.volume import SINGLE_WRITER, DynamicVolume, VolumeClaim, VolumeWriter, modes, source_of
from daemon.state.csi import CSITables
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
        for alloc in self._tables.allocs.by_node(volume.node_id):
            if not alloc.client_terminal and alloc.namespace == volume.namespace:
                for request in self._requests(alloc):
                    is_csi = (
                        request.type == "csi" and volume.name in alloc.allocated_resources.shared.csi_volumes
                    )
                    if source_of(request, alloc.index) == volume.name and not is_csi:
                        yield alloc, request

    def in_use(self, volume: DynamicVolume) -> str:
        """Why the volume may not be changed now; "" when it may."""
        jobs = sorted({alloc.job_id for alloc, _ in self.uses(volume)})
        return f"is in use; stop job {', '.join(jobs)} first" if jobs else ""

    def claims(self, namespace: str, job_id: str) -> tuple[VolumeClaim, ...]:
        """The claims of a job's sticky groups."""
        return self._tables.claims.get((namespace, job_id)) or ()

    def of_job(self, job: Job, *older: Job) -> tuple[DynamicVolume, ...]:
        """The volumes that the job's groups may refer to, on all nodes."""
        if not len(self._tables.volumes):
            return ()
        names = {
            (request.source or request.name, request.per_alloc)
            for version in (job, *older)
            for group in version.task_groups
            for request in group.volumes.values()
        }
        if not names:
            return ()
        return tuple(
            row
            for row in self.all()
            if row.namespace == job.namespace
            and ((row.name, False) in names or (row.name.rpartition("[")[0], True) in names)
        )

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
        for request in group.volumes.values():
            name = source_of(request, index)
            if request.type == "csi" and self.csi.get((job.namespace, name)) is not None:
                continue
            volume = self._tables.volumes.get((job.namespace, name, node_id))
            if volume is not None and not (node is not None and name in node.host_volumes):
                yield request, volume

    def _requests(self, alloc: Allocation) -> tuple[VolumeRequest, ...]:
        key = (alloc.namespace, alloc.job_id)
        latest = self._tables.jobs.get(key)
        old = self._tables.old_versions.get(key) or ()
        for job in (latest, *old):
            if job is not None and job.version == alloc.job_version:
                group = job.group(alloc.task_group)
                return tuple(group.volumes.values()) if group is not None else ()
        return ()
