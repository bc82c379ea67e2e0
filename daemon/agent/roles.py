"""Makes the configuration of each role from the agent's configuration. Pure."""

from pathlib import Path

from msgspec.structs import replace

import encamp
from daemon.config.generated import inherited, not_inherited
from daemon.config.keys import split
from daemon.config.settings import AgentConfig
from daemon.node.config import NodeConfig
from daemon.server.config import ServerConfig
lazy from daemon.node.identity import boot_id


def server_config(config: AgentConfig, data_dir: Path) -> ServerConfig:
    """Configuration of the server role. With `-dev`, the server keeps nothing on disk."""
    return ServerConfig(
        # gossip has little room
        boot_id=boot_id()[:8],
        dev=config.dev,
        data_dir=None if config.dev else data_dir / "server",
        region=config.region,
        name=config.name,
        datacenter=config.datacenter,
        server=config.server,
        acl=config.acl,
        is_http_open=config.http.access == "open",
        audit=replace(config.audit, path=config.audit.path or str(data_dir / "audit/audit.log")),
        inherited=inherited(config),
        not_inherited=not_inherited(config),
        public_kv_prefixes=config.consul.public_kv_prefixes,
        vaults=config.vaults,
    )


def node_config(config: AgentConfig, data_dir: Path) -> NodeConfig:
    client = config.client
    overrides = {
        "cpu_total_compute": client.cpu_total_compute,
        "memory_total_mb": client.memory_total_mb,
        "disk_total_mb": client.disk_total_mb,
        # a development agent serves this machine only: its ports are on the loopback interface, as with Nomad
        "network_interface": client.network_interface or ("lo" if config.dev else ""),
        "network_address": client.network_address,
    }
    return NodeConfig(
        data_dir=data_dir,
        name=config.name,
        region=config.region,
        datacenter=config.datacenter,
        client=client,
        dns=(config.loopback_address, config.ports.dns) if client.serve_dns else None,
        consul=config.consul,
        loopback_address=config.loopback_address,
        http_port=config.ports.http,
        advertised_host=split(config.advertise.rpc)[0],
        overrides={key: value for key, value in overrides.items() if value},
        plugin_config=config.plugins,
        vaults=config.vaults,
        dev=config.dev,
        version=encamp.__version__,
    )
