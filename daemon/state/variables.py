"""Variables: reads variables and root keys from the tables. Pure."""

from __future__ import annotations

from daemon.model.variable import RootKey, SealedVariable, index_of
from daemon.state.tables import Tables


class Variables:
    """A view of the tables. Do not keep it."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def get(self, namespace: str, path: str) -> SealedVariable | None:
        """One variable."""
        return self._tables.variables.get((namespace, path))

    def below(self, prefix: str, namespace: str | None = None) -> list[SealedVariable]:
        """The variables whose paths begin with the prefix, by namespace and path; None: of all namespaces."""
        found = (
            each
            for each in self._tables.variables.values()
            if each.path.startswith(prefix) and namespace in (None, each.namespace)
        )
        return sorted(found, key=lambda each: each.key)

    def index(self, namespace: str, path: str) -> int:
        """Index of the last change of a variable. For one that does not exist, of the last change of any."""
        found = self.get(namespace, path)
        return found.modify_index if found is not None else self._tables.table_indexes.get("variables", 0)

    @property
    def root_keys(self) -> list[RootKey]:
        """All root keys, the newest first: this one encrypts."""
        rows = self._tables.root_keys.values()
        return sorted(rows, key=lambda key: (-key.create_time_ns, key.id))

    def has_root_key(self, key_id: str) -> bool:
        """Whether a root key still exists."""
        return key_id in self._tables.root_keys

    @property
    def arriving_root_keys(self) -> list[RootKey]:
        """The root keys in a backup that is being restored."""
        incoming = self._tables.incoming
        return incoming.root_keys if incoming is not None else []

    @property
    def root_keys_index(self) -> int:
        """Index of the last change of the root keys; 0: there are none yet."""
        return index_of(self._tables.root_keys.values())
