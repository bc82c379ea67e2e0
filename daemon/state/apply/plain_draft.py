"""PlainDraft: the part of a Draft for rows whose changes are only reported by the name of their table. Pure.

These are servers, settings, namespaces, pools, keys, volumes, services, variables, launches and scaling events.
Consumers that need them read them again.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.model.autopilot import AutopilotConfig
from daemon.model.key import EnrolledKey
from daemon.model.launch import Launches
from daemon.model.scaling import JobScaling
from daemon.model.scheduler_config import SchedulerConfig
from daemon.model.scopes import Namespace, NodePool
from daemon.model.server import ServerRecord
from daemon.model.service import ServiceInstance
from daemon.model.variable import RootKey, SealedVariable
from daemon.model.volume import DynamicVolume, VolumeClaim
from daemon.state.allocs.table import JobKey
from daemon.state.changes import Changes
from daemon.state.tables import Membership, Tables


class PlainDraft:
    """Writes rows, and notes the names of their tables."""

    def __init__(self, tables: Tables, index: int, time_ns: int) -> None:
        self.tables = tables
        self.index = index
        self.time_ns = time_ns
        self.changes = Changes(index, time_ns)
        #: names of the tables that were written, as in TABLES.
        self.written: set[str] = set()

    @property
    def day_ns(self) -> int:
        """The time of day, for what cron and people read."""
        return self.tables.calendar.day_ns(self.time_ns)

    def drop(self, what: str, reason: str) -> None:
        """Record that a part of the command was left out."""
        self.changes.dropped[what] = reason

    def set_cluster_id(self, cluster_id: str) -> None:
        """Set the cluster's id."""
        self.tables.cluster_id = cluster_id
        self.written.add("cluster")

    def set_members(self, members: bytes) -> None:
        """Store the members of the consensus."""
        self.tables.membership = Membership(self.index - self.tables.shift, members)
        self.written.add("cluster")

    def set_feature_level(self, level: int) -> None:
        """Store the newest schema that all servers can read."""
        self.tables.feature_level = level
        self.written.add("cluster")

    def put_server(self, server: ServerRecord) -> None:
        """Insert or replace a server's record; its indexes are set here."""
        before = self.tables.servers.get(server.id)
        created = before.create_index if before else self.index
        self.tables.servers.put(server.id, replace(server, create_index=created, modify_index=self.index))
        self.written.add("cluster")

    def remove_server(self, server_id: str) -> None:
        """Forget a server."""
        if self.tables.servers.pop(server_id) is not None:
            self.written.add("cluster")

    def put_scaling(self, row: JobScaling) -> None:
        """Insert or replace the scaling events of a job."""
        self.tables.scaling.put((row.namespace, row.job_id), row)
        self.written.add("scaling")

    def set_autopilot(self, config: AutopilotConfig) -> None:
        """Replace the autopilot's settings."""
        self.tables.autopilot = config
        self.written.add("cluster")

    def set_scheduler_config(self, config: SchedulerConfig) -> None:
        """Replace the scheduler's settings."""
        self.tables.scheduler_config = config
        self.written.add("settings")

    def put_namespace(self, namespace: Namespace) -> None:
        """Insert or replace a namespace."""
        self.tables.namespaces.put(namespace.name, namespace)
        self.written.add("settings")

    def remove_namespace(self, name: str) -> bool:
        """Remove a namespace. False when it is unknown."""
        if self.tables.namespaces.pop(name) is None:
            return False
        self.written.add("settings")
        return True

    def put_node_pool(self, pool: NodePool) -> None:
        """Insert or replace a node pool."""
        self.tables.node_pools.put(pool.name, pool)
        self.written.add("settings")

    def remove_node_pool(self, name: str) -> bool:
        """Remove a node pool. False when it is unknown."""
        if self.tables.node_pools.pop(name) is None:
            return False
        self.written.add("settings")
        return True

    def put_key(self, key: EnrolledKey) -> None:
        """Insert or replace a key."""
        self.tables.keys.put(replace(key, modify_index=self.index))
        self.changes.keys += (key.id,)

    def remove_key(self, key: EnrolledKey) -> None:
        """Forget a key."""
        self.tables.keys.pop(key)
        self.changes.keys += (key.id,)

    def put_services(self, alloc_id: str, instances: Sequence[ServiceInstance]) -> None:
        """Replace the services' instances of an allocation."""
        self.changes.services |= self.tables.services.put(alloc_id, instances, self.index)

    def put_variable(self, variable: SealedVariable) -> None:
        """Insert or replace a variable; its indexes and times are set here."""
        before = self.tables.variables.get(variable.key) or variable
        after = replace(
            variable,
            create_index=before.create_index or self.index,
            create_time_ns=before.create_time_ns or self.day_ns,
            modify_index=self.index,
            modify_time_ns=self.day_ns,
        )
        key = after.key
        self.tables.variables.put(key, after)
        self.changes.variables += (key,)

    def remove_variable(self, variable: SealedVariable) -> None:
        """Remove a variable."""
        self.tables.variables.pop(variable.key)
        self.changes.variables += (variable.key,)

    def set_root_keys(self, keys: Sequence[RootKey]) -> None:
        """Replace all root keys."""
        rows = self.tables.root_keys
        for old in list(rows.values()):
            rows.pop(old.id)
        for key in keys:
            rows.put(key.id, replace(key, modify_index=self.index))
        self.written.add("variables")

    def put_volume(self, volume: DynamicVolume) -> None:
        """Insert or replace a dynamic host volume; its indexes are set here."""
        key = (volume.namespace, volume.name, volume.node_id)
        before = self.tables.volumes.get(key)
        created = before.create_index if before else self.index
        self.tables.volumes.put(key, replace(volume, create_index=created, modify_index=self.index))
        self.changes.volumes += (volume.node_id,)
        self.written.add("volumes")

    def remove_volume(self, volume: DynamicVolume) -> None:
        """Forget a dynamic host volume."""
        self.tables.volumes.pop((volume.namespace, volume.name, volume.node_id))
        self.changes.volumes += (volume.node_id,)
        self.written.add("volumes")

    def put_claims(self, key: JobKey, claims: tuple[VolumeClaim, ...]) -> None:
        """Replace a job's claims on volumes."""
        if claims:
            self.tables.claims.put(key, claims)
        else:
            self.tables.claims.pop(key)
        self.written.add("volumes")

    def put_launches(self, row: Launches) -> None:
        """Insert or replace the launches of a job."""
        self.tables.launches.put((row.namespace, row.job_id), row)
        self.written.add("launches")

    def forget_job(self, key: JobKey) -> None:
        """Remove the rows here that belong to a deleted job."""
        tables = self.tables
        for name, rows in (
            ("launches", tables.launches),
            ("scaling", tables.scaling),
            ("volumes", tables.claims),
        ):
            if rows.pop(key) is not None:
                self.written.add(name)
