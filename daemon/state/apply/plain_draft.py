"""PlainDraft: the part of a Draft for settings, and for rows whose changes are reported by their keys. Pure.

Consumers that need such a row read it again.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from msgspec.structs import replace

from daemon.model.autopilot import AutopilotConfig
from daemon.model.networking.service import ServiceInstance
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.security.key import EnrolledKey
from daemon.model.security.variable import RootKey, SealedVariable
from daemon.model.storage.volume import DynamicVolume, with_kind_and_owner
from daemon.state import since
from daemon.state.changes import Changes
from daemon.state.table import Table
from daemon.state.tables import Membership, Tables

#: the tables whose rows are in `Changes.pairs`, besides services.
_WITH_EVENTS = frozenset(
    [
        "namespaces",
        "node_pools",
        "volumes",
        "variables",
        "acl_tokens",
        "acl_policies",
        "acl_roles",
        "acl_auth_methods",
        "acl_binding_rules",
    ]
)


class PlainDraft:
    """Writes rows, and notes their keys and topics."""

    def __init__(self, tables: Tables, index: int, time_ns: int) -> None:
        self.tables = tables
        self.index = index
        self.time_ns = time_ns
        self.changes = Changes(index, time_ns)
        #: the topics that were written, and the keys by table.
        self.written: set[str] = set()
        self._keys: dict[str, list[Any]] = {}
        self._pairs: list[tuple[str, Any, Any]] = []

    @property
    def day_ns(self) -> int:
        """The time of day, for what cron and people read."""
        return self.tables.calendar.day_ns(self.time_ns)

    def drop(self, what: str, reason: str) -> None:
        """Record that a part of the command was left out."""
        self.changes.dropped[what] = reason

    def put[V, K](self, table: Table[K, V], row: V) -> None:
        """Insert or replace a row."""
        key = table.key_of(row)
        if table.name in _WITH_EVENTS:
            self.pair(table, table.get(key), row)
        table.put(key, row)
        self.note(table, (key,))

    def upsert[K](self, table: Table[K, Any], row: Any) -> None:
        """Like `put`, and set the row's `create_index` and `modify_index`."""
        before = table.get(table.key_of(row))
        created = before.create_index if before else self.index
        self.put(table, replace(row, create_index=created, modify_index=self.index))

    def remove[K, V](self, table: Table[K, V], key: K) -> bool:
        """Remove a row. False if it does not exist."""
        before = table.pop(key)
        if before is not None:
            self.note(table, (key,))
            if table.name in _WITH_EVENTS:
                self.pair(table, before, None)
        return before is not None

    def remove_where[V](self, table: Table[Any, V], matches: Callable[[V], bool]) -> None:
        """Remove the rows that match, in the order of their keys, which is the same on all servers."""
        for key in sorted(table.key_of(row) for row in table.values() if matches(row)):
            self.remove(table, key)

    def pair(self, table: Table[Any, Any], before: Any, after: Any) -> None:
        """Keep a row as it was and as it is, for the event stream."""
        self._pairs.append((table.name, before, after))
        self.changes.pairs = self._pairs

    def note(self, table: Table[Any, Any], keys: Collection[Any]) -> None:
        """Report these keys as changed."""
        if keys:
            self.written.add(table.topic)
            self._keys.setdefault(table.name, []).extend(keys)
            self.changes.rows = self._keys

    def put_key(self, key: EnrolledKey) -> None:
        """Insert or replace a key. The node of a revoked one leaves the private network."""
        if key.revoked:
            self.remove(self.tables.network_members, key.node_id)
        self.tables.keys.put(replace(key, modify_index=self.index))
        self.note(self.tables.keys.rows, (key.id,))

    def remove_key(self, key: EnrolledKey) -> None:
        self.tables.keys.pop(key)
        self.note(self.tables.keys.rows, (key.id,))

    def put_services(self, alloc_id: str, instances: Sequence[ServiceInstance]) -> None:
        """Replace the service instances of an allocation."""
        services = self.tables.services
        before = services.offered(alloc_id)
        if changed := services.put(alloc_id, instances, self.index):
            self.note(services.rows, changed)
            self.pair(services.rows, before, services.offered(alloc_id))

    def put_volume(self, volume: DynamicVolume) -> None:
        """Insert or replace a record that a command brings, which may lack its kind and its owner."""
        if self.tables.feature_level >= since.CONVERTED_DATA:
            volume = with_kind_and_owner(volume)
        self.upsert(self.tables.volumes, volume)

    def set_cluster_id(self, cluster_id: str) -> None:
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

    def set_autopilot(self, config: AutopilotConfig) -> None:
        """Replace the autopilot's settings."""
        self.tables.autopilot = config
        self.written.add("cluster")

    def set_scheduler_config(self, config: SchedulerConfig) -> None:
        """Replace the scheduler's settings."""
        self.tables.scheduler_config = config
        self.written.add("settings")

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
        self.put(self.tables.variables, after)

    def set_root_keys(self, keys: Sequence[RootKey]) -> None:
        """Replace all root keys."""
        rows = self.tables.root_keys
        for old in list(rows.values()):
            rows.pop(old.id)
        for key in keys:
            rows.put(key.id, replace(key, modify_index=self.index))
        self.written.add("variables")
