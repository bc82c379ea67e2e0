"""The real Vaults of a node: their clients, and the attributes by which the scheduler finds nodes that reach them.

Theory: an attribute stays when its Vault is away, also over a restart of the agent. Otherwise the node would stop
meeting the constraint of the tasks that it runs, and those of system jobs would be stopped.
"""

from __future__ import annotations

import asyncio
import logging
import re
import sqlite3
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from daemon.aio.scope import Scope
from daemon.model.errors import Unavailable
from daemon.model.node import PLUGIN_PROBLEM
from daemon.model.vault import VaultSettings, version_attribute
from daemon.node.store import NodeStore

if TYPE_CHECKING:
    from daemon.node.vault.client import Client

log = logging.getLogger("encamp.vault")

#: interval of the questions for the version: until the first answer, and after it.
_FIRST_S, _LATER_S = 3.0, 300.0
_VERSION = re.compile(r"\d{1,9}\.\d{1,9}\.\d{1,9}(?:[-+][\w.+-]{1,40})?")


class Vaults:
    """Owned by the node agent. `settings`: by the names of the clusters; none: there is no real Vault."""

    def __init__(
        self, settings: Mapping[str, VaultSettings], store: NodeStore, on_change: Callable[[], None]
    ) -> None:
        self.settings = settings
        #: owns the loops of the tasks' sessions too.
        self.scope = Scope("vault")
        self._store = store
        self._on_change = on_change
        self._clients: dict[str, Client] = {}
        self._versions: dict[str, str] = {}
        #: cluster -> why it has never been reached.
        self._problems: dict[str, str] = {}

    def client(self, cluster: str) -> Client:
        """The client of a cluster. If the node has no such block, its requests fail and say so."""
        from daemon.node.vault.client import Client

        if cluster not in self.settings:
            return Client(VaultSettings())
        return self._clients.setdefault(cluster, Client(self.settings[cluster]))

    @property
    def attributes(self) -> dict[str, str]:
        """Attributes of the node."""
        versions = {version_attribute(cluster): version for cluster, version in self._versions.items()}
        return versions | {f"{PLUGIN_PROBLEM}vault.{cluster}": why for cluster, why in self._problems.items()}

    async def load(self) -> None:
        """Read the versions that an earlier agent has stored."""
        stored = await self._store.load_vault_versions() if self.settings else {}
        self._versions = {cluster: version for cluster, version in stored.items() if cluster in self.settings}

    def start(self) -> None:
        """Ask each Vault for its version, from now on."""
        for cluster in self.settings:
            self.scope.keep("Vault", partial(self._watch, cluster), cluster)

    async def _watch(self, cluster: str) -> None:
        from daemon.node.vault.answers import parse
        from daemon.node.vault.core import Failure

        while True:
            try:
                found = _VERSION.search(
                    str(parse(await self.client(cluster).request("sys/seal-status")).get("version"))
                )
                if found is None:
                    raise Failure(0, "the answer has no version; is this the address of a Vault?")
                if found[0] != self._versions.get(cluster):
                    await self._reached(cluster, found[0])
            except Failure as failure:
                if cluster not in self._versions and cluster not in self._problems:
                    self._problems[cluster] = f"this node runs no task with a vault block yet: {failure}"
                    log.warning("%s", self._problems[cluster])
                    self._on_change()
            await asyncio.sleep(_LATER_S if cluster in self._versions else _FIRST_S)

    async def _reached(self, cluster: str, version: str) -> None:
        self._versions[cluster] = version
        self._problems.pop(cluster, None)
        try:
            await self._store.put_vault_versions(dict(self._versions))
        except (sqlite3.Error, Unavailable) as error:
            log.warning("the version of Vault was not stored: %s", error)
        self._on_change()
