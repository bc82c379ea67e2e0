"""Asks the servers for the credentials with which a task pulls its image.

Theory: a node keeps no credentials, and asks for them at each start. It only stores whether the cluster has any. So
a cluster without them pays nothing, and after a reboot the node knows that a pull may need the servers.
"""

import sqlite3
from collections.abc import Callable
from contextlib import suppress

from daemon.api.registry_logins import NODE_REGISTRY_CREDENTIALS
from daemon.api.templates import TaskQuery
from daemon.model.errors import Unavailable
from daemon.model.security.registry_login import RegistryCredentials
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.store import NodeStore


class RegistryLogins:
    """One for each node."""

    def __init__(
        self, identity: Identity, server: ServerPort, store: NodeStore, state_index: Callable[[], int]
    ) -> None:
        """`state_index` returns the newest index of the servers' state that this node has seen."""
        self._identity = identity
        self._server = server
        self._store = store
        self._state_index = state_index
        #: whether any namespace has a login, as the servers have said last.
        self.exist = False

    async def load(self) -> None:
        self.exist = await self._store.load_has_registry_logins()

    async def heard(self, exist: bool) -> None:
        """Note what the servers say, before the allocations of their answer start."""
        if exist != self.exist:
            self.exist = exist
            # the store repeats a write that has failed
            with suppress(sqlite3.Error, Unavailable):
                await self._store.put_has_registry_logins(exist)

    async def of_task(self, alloc_id: str, task: str, timeout_s: float) -> RegistryCredentials | None:
        """None: its namespace has none for its image. Raises: EncampError."""
        request = TaskQuery(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._state_index(),
            alloc_id=alloc_id,
            task=task,
        )
        return (await self._server.call(NODE_REGISTRY_CREDENTIALS, request, timeout_s=timeout_s)).credentials
