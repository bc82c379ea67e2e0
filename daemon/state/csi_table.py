"""The table of CSI attachments, and that of controller calls, with indexes by volume and by node. Pure."""

from daemon.model.storage.csi import ControllerCall, CSIAttachment, VolumeKey
from daemon.state.table import Table, name_shard

Key = tuple[str, str, str]


class VolumeNodeTable[R: CSIAttachment | ControllerCall](Table[Key, R]):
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
