"""The part of the agent's configuration that the node agent needs. Pure."""

from pathlib import Path
from typing import Any

import msgspec

from daemon.config.settings import ClientSettings
from daemon.model.networking.consul import ConsulSettings
from daemon.model.security.vault import VaultSettings


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The `client` block, and what a node needs of the other settings. Missing directories are created."""

    data_dir: Path
    name: str
    region: str = "global"
    datacenter: str = "dc1"
    client: ClientSettings = ClientSettings()
    #: address and port of the name server; None: there is none.
    dns: tuple[str, int] | None = None
    consul: ConsulSettings = ConsulSettings()
    #: for Consul's names and API: the agent's address on the loopback interface, and the port of its own HTTP API.
    loopback_address: str = "127.0.0.1"
    http_port: int = 4646
    #: the host of `advertise.rpc`, which may be a public address that is not on the machine.
    advertised_host: str = ""
    #: settings that replace detected values (see plugins.fingerprint.base.ProbeContext).
    overrides: dict[str, Any] = {}
    #: `plugin "NAME" { config {...} }` for each driver.
    plugin_config: dict[str, dict[str, Any]] = {}
    #: the real Vaults by name; none: secrets are variables.
    vaults: dict[str, VaultSettings] = {}
    dev: bool = False
    #: seconds between two health checks of a driver.
    driver_period_s: float = 30.0
    #: version of encamp; an attribute of the node.
    version: str = ""

    @property
    def state_path(self) -> Path:
        """Directory of the local state."""
        return Path(self.client.state_dir or self.data_dir / "client")

    @property
    def private_network_path(self) -> Path:
        """Exists while the node takes part in the private network."""
        return self.state_path / "private-network"

    @property
    def alloc_path(self) -> Path:
        """Directory that contains the allocations' directories."""
        return Path(self.client.alloc_dir or self.data_dir / "alloc")

    @property
    def volumes_path(self) -> Path:
        """Directory in which dynamic host volumes are created."""
        return Path(self.client.host_volumes_dir or self.data_dir / "host_volumes")
