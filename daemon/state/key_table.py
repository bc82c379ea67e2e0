"""The table of enrolled keys, with an index of the key that each node uses. Pure."""

from daemon.model.security.key import EnrolledKey
from daemon.state.table import ID_SHARDS, Table, id_shard


class KeyTable:
    """Rows by id; a node has at most one valid key."""

    def __init__(self) -> None:
        self.rows: Table[str, EnrolledKey] = Table(ID_SHARDS, id_shard)
        self._of_node: dict[str, str] = {}

    def get(self, key_id: str) -> EnrolledKey | None:
        return self.rows.get(key_id)

    def of_node(self, node_id: str) -> EnrolledKey | None:
        """The valid key of a node."""
        key_id = self._of_node.get(node_id)
        return self.rows.get(key_id) if key_id is not None else None

    def all(self) -> list[EnrolledKey]:
        """Every key, by id."""
        return sorted(self.rows.values(), key=lambda key: key.id)

    def put(self, key: EnrolledKey) -> None:
        """Insert or replace. The node of a key never changes."""
        self.rows.put(key.id, key)
        if key.node_id and not key.revoked:
            self._of_node[key.node_id] = key.id
        elif self._of_node.get(key.node_id) == key.id:
            del self._of_node[key.node_id]

    def pop(self, key: EnrolledKey) -> None:
        self.rows.pop(key.id)
        if self._of_node.get(key.node_id) == key.id:
            del self._of_node[key.node_id]
