"""Reads replicated databases: which volume and which allocation a member has. Pure.

Theory: the volumes of all members have one name, each on its own node. That of the primary is an ordinary volume, and
the others are marked as standbys. A promotion exchanges the marks in the same log entry. So whatever goes by the name
finds the primary's data, also after the group has lost its `postgres` block, or its job.
"""

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.service import ServiceInstance
from daemon.model.storage.database import Database, Sync, database_key
from daemon.model.storage.volume import DELETING, DynamicVolume
from daemon.state.tables import Tables
from daemon.state.volumes import Volumes


def member_name(volume: DynamicVolume) -> str:
    """It also names a replication slot, so it has only letters and digits."""
    return f"m{volume.storage_id[:8]}"


class Databases:
    """A view of the tables; cheap to make."""

    __slots__ = ("_tables",)

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def all(self) -> list[Database]:
        return list(
            filter(None, map(self.by_key, sorted(row.key for row in self._tables.databases.values())))
        )

    def by_key(self, key: str) -> Database | None:
        """After a restore of the cluster's state, nobody is known to have all commits, until a leader says so again."""
        row = self._tables.databases.get(key)
        if row is None or not 0 < row.store.sync.index <= self._tables.restored_index:
            return row
        return replace(row, store=replace(row.store, sync=Sync(leader="unknown", index=row.store.sync.index)))

    def get(self, job: Job, group: TaskGroup) -> Database | None:
        return self.by_key(database_key(job.namespace, job.id, group.name))

    def of_alloc(self, alloc: AllocOutline) -> Database | None:
        return self.by_key(database_key(alloc.namespace, alloc.job_id, alloc.task_group))

    def in_volume(self, volume: DynamicVolume) -> Database | None:
        rows = self._tables.databases.values()
        return next(
            (row for row in rows if (row.namespace, row.volume) == (volume.namespace, volume.name)), None
        )

    def group(self, row: Database) -> TaskGroup | None:
        """Its group in the current version of the job, if that still asks for this database."""
        job = self._tables.jobs.get((row.namespace, row.job_id))
        group = job.group(row.group) if job is not None else None
        is_wanted = group is not None and group.postgres is not None and group.database_volume == row.volume
        return group if is_wanted else None

    def founded(self, job: Job) -> tuple[str, ...]:
        """The names of the job's groups whose database exists."""
        rows = (self.get(job, group) for group in job.task_groups if group.postgres is not None)
        return tuple(row.group for row in rows if row is not None and row.store.system_id)

    def volumes(self, row: Database) -> dict[str, DynamicVolume]:
        """By member."""
        named = (each for each in Volumes(self._tables).all() if each.key[:2] == (row.namespace, row.volume))
        return {member_name(volume): volume for volume in named if volume.state != DELETING}

    def superseded(self, row: Database) -> list[DynamicVolume]:
        kept = (each for each in Volumes(self._tables).all() if each.superseded_by and each.state != DELETING)
        return [each for each in kept if (each.namespace, each.copy_of) == (row.namespace, row.volume)]

    def volume_of(self, row: Database, alloc: AllocOutline) -> DynamicVolume | None:
        """None if it has had another one, which was replaced."""
        volume = self._tables.volumes.get((row.namespace, row.volume, alloc.node_id))
        return volume if volume is not None and volume.create_index < alloc.create_index else None

    def member_of(self, row: Database, alloc: AllocOutline) -> str:
        """The member that an allocation is, or ""."""
        volume = self.volume_of(row, alloc)
        return member_name(volume) if volume is not None else ""

    def instances(self, row: Database) -> list[Allocation]:
        """The allocations that run with the `postgres` block, until they have ended on their nodes."""
        allocs = self._tables.allocs.by_job((row.namespace, row.job_id), brief=True)
        living = (alloc for alloc in allocs if alloc.task_group == row.group and not alloc.client_terminal)
        return list(filter(self.is_instance, living))

    def is_instance(self, alloc: Allocation) -> bool:
        group = Volumes(self._tables).group_of(alloc)
        return group is not None and group.postgres is not None

    def is_standby(self, alloc: AllocOutline) -> bool:
        """Whether it is an instance of a database, but not the one to which clients are led."""
        row = self.of_alloc(alloc) if len(self._tables.databases) else None
        return row is not None and self.member_of(row, alloc) != row.store.primary

    def with_role(
        self, alloc: Allocation, services: tuple[ServiceInstance, ...]
    ) -> tuple[ServiceInstance, ...]:
        """The services of any allocation, as the catalog stores them."""
        is_standby = self.is_standby(alloc) and self.is_instance(alloc)
        return tuple(
            each if each.is_standby == is_standby else replace(each, is_standby=is_standby)
            for each in services
        )
