"""The real Vaults of a node: their clients, and the attributes by which the scheduler finds nodes that reach them.

Theory: an attribute stays when its Vault is away, also over a restart of the agent. Otherwise the node would stop
meeting the constraint of the tasks that it runs, and those of system jobs would be stopped.
"""

import asyncio
import logging
import re
import sqlite3
from collections.abc import Callable, Mapping
from functools import partial

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.model.errors import Unavailable
from daemon.model.node import PLUGIN_PROBLEM
from daemon.model.security.vault import VaultSettings, version_attribute
from daemon.node.store import NodeStore
lazy from daemon.node.vault.answers import parse
lazy from daemon.node.vault.client import Client
lazy from daemon.node.vault.core import Failure

log = logging.getLogger("encamp.vault")

#: interval of the questions for the version: until the first answer and in an outage, and otherwise.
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
        #: cluster -> those who wait for the end of an outage.
        self._waiting: dict[str, dict[Callable[[], None], None]] = {}
        self._doubts = Signal()

    def client(self, cluster: str) -> Client:
        """The client of a cluster. If the node has no such block, its requests fail and say so."""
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

    def on_return(self, cluster: str, callback: Callable[[], None]) -> None:
        """A request has failed. If that Vault turns out to be sealed or unreachable, call back when it works again."""
        if cluster in self.settings:
            self._waiting.setdefault(cluster, {})[callback] = None
            self._doubts.notify()

    async def _watch(self, cluster: str) -> None:
        was_away = False
        while True:
            seen, is_away = self._doubts.value, True
            try:
                status = parse(await self.client(cluster).request("sys/seal-status"))
                found, is_away = _VERSION.search(str(status.get("version"))), status.get("sealed") is True
                if found is None:
                    raise Failure(0, "the response has no version; is this the address of a Vault?")
                if found[0] != self._versions.get(cluster):
                    await self._reached(cluster, found[0])
            except Failure as failure:
                if cluster not in self._versions and cluster not in self._problems:
                    self._problems[cluster] = f"this node runs no task with a vault block yet: {failure}"
                    log.warning("%s", self._problems[cluster])
                    self._on_change()
            for callback in () if is_away else self._waiting.pop(cluster, ()):
                if was_away:
                    callback()
            was_away = is_away
            await asyncio.sleep(_FIRST_S)
            if cluster in self._versions and cluster not in self._waiting:
                await self._doubts.wait_past(seen, _LATER_S)

    async def _reached(self, cluster: str, version: str) -> None:
        self._versions[cluster] = version
        self._problems.pop(cluster, None)
        try:
            await self._store.put_vault_versions(dict(self._versions))
        except (sqlite3.Error, Unavailable) as error:
            log.warning("the version of Vault was not stored: %s", error)
        self._on_change()
