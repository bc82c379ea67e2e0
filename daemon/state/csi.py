"""The tables of CSI attachments and controller calls, and reads of volumes, attachments and plugins. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeVar

from msgspec.structs import replace

from daemon.model.csi import (
    ControllerCall,
    CSIAttachment,
    CSIClaim,
    CSIView,
    CSIVolume,
    PluginNode,
    VolumeKey,
    VolumeRecords,
    VolumeView,
    conflicts,
    plugin_on,
    sources_of,
)
from daemon.model.enums import NodeStatus
from daemon.model.job import Job
from daemon.model.node import CSIPluginInfo, Node
from daemon.state.table import Table, name_shard
from daemon.state.tables import Tables


def row_key(key: VolumeKey) -> str:
    """The key of a volume in its table, to which its encrypted part is bound."""
    return "/".join(key)


class CSITables:
    """A view of the tables; cheap to make."""

    __slots__ = ("_tables",)

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def __len__(self) -> int:
        return len(self._tables.csi_volumes)

    def all(self) -> list[CSIVolume]:
        """Every volume, by namespace and id."""
        return sorted(self._tables.csi_volumes.values(), key=lambda row: row.key)

    def get(self, key: VolumeKey) -> CSIVolume | None:
        return self._tables.csi_volumes.get(row_key(key))

    def records(self, key: VolumeKey) -> VolumeRecords | None:
        """A volume with its attachments and its call."""
        volume, tables = self.get(key), self._tables
        if volume is None:
            return None
        call = next(iter(tables.csi_calls.of_volume(key).values()), None)
        return VolumeRecords(volume, tables.csi_attachments.of_volume(key), call)

    def attachments_on(self, node_id: str) -> tuple[CSIAttachment, ...]:
        return self._tables.csi_attachments.of_node(node_id)

    def calls_of(self, node_id: str) -> tuple[ControllerCall, ...]:
        """The calls that a node shall make."""
        return self._tables.csi_calls.of_node(node_id)

    def instances(self, plugin_id: str = "") -> list[tuple[Node, CSIPluginInfo]]:
        """The tasks of one plugin or of all, by node. Those of a node that is not ready are unhealthy."""
        found = []
        for node in self._tables.nodes.values():
            for info in node.csi_plugins:
                if plugin_id in ("", info.plugin_id):
                    away = replace(info, healthy=False, health_description=f"its node is {node.status}")
                    found.append((node, info if node.status == NodeStatus.READY else away))
        return sorted(found, key=lambda each: (each[0].id, each[1].alloc_id))

    def holders(self, key: VolumeKey, against: CSIClaim | None = None) -> Iterator[tuple[str, CSIClaim]]:
        """Node and claim of the allocations that shall go on running; `against`: only those that conflict with it."""
        for node_id, attachment in self._tables.csi_attachments.of_volume(key).items():
            for claim in attachment.claims:
                if against is not None and not conflicts(against, claim):
                    continue
                alloc = self._tables.allocs.bare(claim.alloc_id)
                if alloc is not None and not alloc.terminal:
                    yield node_id, claim

    def plugin_node(self, node: Node | None, plugin_id: str) -> PluginNode | None:
        """What decides whether a node can take a volume of this plugin; None: it does not run the node plugin."""
        info = plugin_on(node, plugin_id)
        if node is None or info is None:
            return None
        used = sum(each.plugin_id == plugin_id for each in self.attachments_on(node.id))
        room = max(0, info.max_volumes - used) if info.max_volumes else None
        return PluginNode(healthy=info.healthy, topology=info.topology, room=room)

    def view(self, job: Job, *older: Job) -> CSIView | None:
        """What the scheduler needs for these versions of a job; None if they use no CSI volume."""
        if not self:
            return None
        ids = {id_ for each in (job, *older) for group in each.task_groups for id_ in sources_of(group)}
        volumes = {
            volume.id: VolumeView(
                volume=replace(volume, secret=None, context={}, parameters={}),
                nodes=tuple(self._tables.csi_attachments.of_volume(volume.key)),
                holders=tuple(self.holders(volume.key)),
            )
            for id_ in sorted(ids)
            if (volume := self.get((job.namespace, id_))) is not None
        }
        plugins = {
            plugin_id: {
                node.id: found
                for node in self._tables.nodes.values()
                if node.csi_plugins and (found := self.plugin_node(node, plugin_id)) is not None
            }
            for plugin_id in sorted({each.volume.plugin_id for each in volumes.values()})
        }
        return CSIView(volumes=volumes, plugins=plugins) if volumes else None


Key = tuple[str, str, str]
R = TypeVar("R", bound=CSIAttachment | ControllerCall)


class VolumeNodeTable(Table[Key, R]):
    """Rows by namespace, volume and node."""

    __slots__ = ("_by_node", "_by_volume")

    def __init__(self) -> None:
        super().__init__(64, name_shard)
        self.key_of = lambda row: (row.namespace, row.volume_id, row.node_id)
        self._by_volume: dict[VolumeKey, dict[str, R]] = {}
        self._by_node: dict[str, dict[VolumeKey, R]] = {}

    def of_volume(self, key: VolumeKey) -> dict[str, R]:
        """The rows of a volume by node, in the order of the nodes' ids."""
        return dict(sorted(self._by_volume.get(key, {}).items()))

    def of_node(self, node_id: str) -> tuple[R, ...]:
        """The rows of a node, in the order of their volumes."""
        rows = self._by_node.get(node_id)
        return tuple(rows[key] for key in sorted(rows)) if rows else ()

    def put(self, key: Key, value: R) -> None:
        """Insert or replace."""
        super().put(key, value)
        self._by_volume.setdefault(value.key, {})[value.node_id] = value
        self._by_node.setdefault(value.node_id, {})[value.key] = value

    def pop(self, key: Key) -> R | None:
        """Remove and return the row, or None."""
        row = super().pop(key)
        if row is not None:
            del self._by_volume[row.key][row.node_id], self._by_node[row.node_id][row.key]
            if not self._by_volume[row.key]:
                del self._by_volume[row.key]
            if not self._by_node[row.node_id]:
                del self._by_node[row.node_id]
        return row
