"""The part of the agent's configuration that the node agent needs. Pure."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec

from daemon.model.consul import ConsulSettings
from daemon.model.node import HostVolume, NodeReserved
from daemon.model.vault import VaultSettings
from daemon.node.network.plan import Bridge


class GcLimits(msgspec.Struct, frozen=True, kw_only=True):
    """When the directories of ended allocations are removed."""

    interval_s: float = 60.0
    disk_usage_percent: float = 80.0
    inode_usage_percent: float = 70.0
    allocs_max: int = 50
    parallel: int = 2
    #: failed allocations that are kept for each group while the disk has space, so that people can find out why they
    #: failed.
    keep_failed: int = 2


class HostNetworkRule(msgspec.Struct, frozen=True):
    """Which of the machine's addresses belong to a host network. An empty field allows all."""

    cidr: str = ""
    interface: str = ""
    reserved_ports: tuple[int, ...] = ()


class ArtifactLimits(msgspec.Struct, frozen=True, kw_only=True):
    """What downloads for tasks may take, and where they may come from."""

    timeout_s: float = 1800.0
    download_bytes: int = 100 << 30
    unpacked_bytes: int = 100 << 30
    files: int = 4096
    git_timeout_s: float = 1800.0
    git_files: int = 200_000
    cache_bytes: int = 10 << 30
    refused_networks: tuple[str, ...] = ()
    allow_loopback: bool = False


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of one node. Missing directories are created."""

    data_dir: Path
    #: set if they are not DATA_DIR/client and DATA_DIR/alloc.
    state_dir: Path | None = None
    alloc_dir: Path | None = None
    name: str
    region: str = "global"
    datacenter: str = "dc1"
    node_class: str = ""
    node_pool: str = "default"
    #: host:port shown to people; a node needs no open port.
    http_addr: str = ""
    meta: dict[str, str] = {}
    reserved: NodeReserved = NodeReserved()
    host_volumes: dict[str, HostVolume] = {}
    #: for dynamic host volumes: set if they are not DATA_DIR/host_volumes and DATA_DIR/host_volume_plugins.
    host_volumes_dir: Path | None = None
    host_volume_plugin_dir: Path | None = None
    #: directories in which volumes may be registered.
    host_volume_roots: tuple[str, ...] = ()
    host_networks: dict[str, HostNetworkRule] = {}
    #: address and port of the name server; None: there is none.
    dns: tuple[str, int] | None = None
    consul: ConsulSettings = ConsulSettings()
    #: for Consul's names and API: the agent's address on the loopback interface, and the port of its own HTTP API.
    loopback_address: str = "127.0.0.1"
    http_port: int = 4646
    #: for the networks of allocations.
    bridge: Bridge = Bridge()
    #: files that define networks of CNI plugins, and the plugins' directories.
    cni_config_dir: str = "/opt/cni/config"
    cni_path: str = "/opt/cni/bin"
    min_dynamic_port: int = 20000
    max_dynamic_port: int = 32000
    max_kill_timeout_s: float = 30.0
    node_max_allocs: int = 0
    gc: GcLimits = GcLimits()
    artifacts: ArtifactLimits = ArtifactLimits()
    #: settings that replace detected values (see plugins.fingerprint.base.ProbeContext).
    overrides: dict[str, Any] = {}
    #: `plugin "NAME" { config {...} }` for each driver.
    plugin_config: dict[str, dict[str, Any]] = {}
    #: names and patterns of additional environment variables that the agent passes on to tasks on the host.
    host_env: tuple[str, ...] = ()
    #: built-in drivers, attributes and resources that plugins of third parties may replace.
    plugins_may_replace: tuple[str, ...] = ()
    disable_remote_exec: bool = False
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
        return self.state_dir or self.data_dir / "client"

    @property
    def alloc_path(self) -> Path:
        """Directory that contains the allocations' directories."""
        return self.alloc_dir or self.data_dir / "alloc"
