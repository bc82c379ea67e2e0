"""The files of the private network in the node's state directory, and what needs only them and the configuration."""

import logging
import shutil

from daemon.aio.threads import in_thread
from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.model.networking.private_network import NetworkSettings
from daemon.node.config import NodeConfig
from daemon.node.network import links
from daemon.node.network.plan import Bridge
from daemon.node.network.private import tunnel
from daemon.node.network.private.core import Stored
from daemon.node.network.private.layout import Names
from daemon.node.network.private.router import Router, overlap
from daemon.node.network.programs import NAMESPACES
from plugins.private import private_directory, replace_private_file

log = logging.getLogger("encamp.node")


class Files:
    """One writer at a time."""

    def __init__(self, config: NodeConfig) -> None:
        self._bridge_name = config.client.bridge_network_name
        self.directory = config.private_network_path
        self.key = self.directory / "key"
        self._state = self.directory / "state"
        self._saved: Stored | None = None
        self._has_failed = False

    def load(self) -> Stored:
        """Without the file, the servers' next map has all but the leases."""
        try:
            self._saved = decode(self._state.read_bytes(), Stored)
        except FileNotFoundError:
            pass
        except (OSError, InvalidInput) as error:
            log.error("%s cannot be read, and is made again: %s", self._state, error)
        return self._saved or Stored(bridge_name=self._bridge_name)

    async def save(self, stored: Stored) -> None:
        """A failure, as of a full disk, is logged; the next call tries again."""
        if stored == self._saved:
            return

        def write() -> None:
            private_directory(self.directory)
            replace_private_file(self._state, encode(stored), sync=True)

        try:
            await in_thread(write)
            self._saved, self._has_failed = stored, False
        except OSError as error:
            if not self._has_failed:
                log.warning("after a boot, the private network will need the servers: %s", error)
            self._has_failed = True


def why_unable(config: NodeConfig, settings: NetworkSettings) -> str:
    """Why this machine cannot take part, with the remedy; "": it can. Blocking, and changes nothing."""
    names = Names(config.client.bridge_network_name)
    # its own tunnel may have the port
    has_router = links.is_namespace(NAMESPACES / names.namespace)
    problem = tunnel.why_unable(None if has_router else settings.port)
    return problem or overlap(settings.subnet, names, Bridge.of(config.client))


def remove_all(config: NodeConfig) -> None:
    """Remove the router and the files. Blocking. Raises: NetworkProblem, OSError."""
    files = Files(config)
    Router(Names(files.load().bridge_name), Bridge.of(config.client)).remove()
    shutil.rmtree(files.directory)
