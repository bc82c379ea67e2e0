"""Reads CSI volumes, their attachments and their plugins. Pure."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.model.enums import NodeStatus
from daemon.model.job import Job
from daemon.model.node import CSIPluginInfo, Node
from daemon.model.storage.csi import (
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
