"""Makes the configuration of each role from the agent's configuration. Pure."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

import encamp
from daemon.config.settings import HEARTBEAT_MIN_S, AgentConfig, ArtifactSettings, ClientSettings
from daemon.model.base import NS_PER_S
from daemon.model.node import HostVolume, NodeReserved
from daemon.node.config import ArtifactLimits, GcLimits, HostNetworkRule, NodeConfig
from daemon.node.network.plan import Bridge

if TYPE_CHECKING:
    from daemon.server.config import ServerConfig


def server_config(config: AgentConfig, data_dir: Path) -> ServerConfig:
    """Configuration of the server role. With `-dev`, the server keeps nothing on disk."""
    # these load the state and numpy: 13 MB that a node does not need
    from daemon.server.config import AclConfig, BackupConfig, Liveness, ServerConfig
    from daemon.server.gc.rules import Ages

    server = config.server
    return ServerConfig(
        data_dir=None if config.dev else data_dir / "server",
        region=config.region,
        name=config.name,
        datacenter=config.datacenter,
        workers=server.num_schedulers,
        ages=Ages(
            eval_ns=int(server.eval_gc_threshold_s * NS_PER_S),
            batch_eval_ns=int(server.batch_eval_gc_threshold_s * NS_PER_S),
            job_ns=int(server.job_gc_threshold_s * NS_PER_S),
            deployment_ns=int(server.deployment_gc_threshold_s * NS_PER_S),
            node_ns=int(server.node_gc_threshold_s * NS_PER_S),
        ),
        liveness=Liveness(
            beat_s=max(HEARTBEAT_MIN_S, server.min_heartbeat_ttl_s),
            grace_s=max(HEARTBEAT_MIN_S, server.heartbeat_grace_s),
            failover_s=server.failover_heartbeat_ttl_s,
            restart_grace_s=server.node_restart_grace_s,
        ),
        collect_interval_s=server.job_gc_interval_s,
        jobs_read_all_variables=server.jobs_read_all_variables,
        job_max_priority=server.job_max_priority,
        acl=AclConfig(
            **msgspec.structs.asdict(config.acl),
            authoritative_region=server.authoritative_region,
            token_gc_threshold_s=server.acl_token_gc_threshold_s,
        ),
        is_http_open=config.http.access == "open",
        audit=msgspec.structs.replace(
            config.audit, path=config.audit.path or str(data_dir / "audit/audit.log")
        ),
        oidc_issuer=server.oidc_issuer,
        public_kv_prefixes=config.consul.public_kv_prefixes,
        vaults=config.vaults,
        backups=BackupConfig(
            directory=Path(server.snapshot.directory),
            interval_s=server.snapshot.interval_s,
            retain=server.snapshot.retain,
        )
        if server.snapshot.directory
        else None,
    )


def node_config(config: AgentConfig, data_dir: Path) -> NodeConfig:
    """Configuration of the node role."""
    client = config.client
    reserved = client.reserved
    overrides = {
        "cpu_total_compute": client.cpu_total_compute,
        "memory_total_mb": client.memory_total_mb,
        "disk_total_mb": client.disk_total_mb,
        # a development agent serves this machine only: its ports are on the loopback interface, as with Nomad
        "network_interface": client.network_interface or ("lo" if config.dev else ""),
    }
    return NodeConfig(
        data_dir=data_dir,
        state_dir=Path(client.state_dir) if client.state_dir else None,
        alloc_dir=Path(client.alloc_dir) if client.alloc_dir else None,
        name=config.name,
        region=config.region,
        datacenter=config.datacenter,
        node_class=client.node_class,
        node_pool=client.node_pool,
        meta=client.meta,
        reserved=NodeReserved(
            cpu_shares=reserved.cpu,
            memory_mb=reserved.memory_mb,
            disk_mb=reserved.disk_mb,
            cores=reserved.cores,
            ports=reserved.ports,
        ),
        host_volumes={
            name: HostVolume(name=name, path=volume.path, read_only=volume.read_only)
            for name, volume in client.host_volumes.items()
        },
        host_networks={
            name: HostNetworkRule(network.cidr, network.interface, network.reserved_ports)
            for name, network in client.host_networks.items()
        },
        bridge=Bridge(
            name=client.bridge_network_name,
            subnet=client.bridge_network_subnet,
            subnet_ipv6=client.bridge_network_subnet_ipv6,
            hairpin=client.bridge_network_hairpin_mode,
        ),
        cni_config_dir=client.cni_config_dir,
        cni_path=client.cni_path,
        dns=(config.loopback_address, config.ports.dns) if client.serve_dns else None,
        consul=config.consul,
        loopback_address=config.loopback_address,
        http_port=config.ports.http,
        host_volumes_dir=Path(client.host_volumes_dir) if client.host_volumes_dir else None,
        host_volume_plugin_dir=Path(client.host_volume_plugin_dir) if client.host_volume_plugin_dir else None,
        host_volume_roots=client.host_volume_roots,
        min_dynamic_port=client.min_dynamic_port,
        max_dynamic_port=client.max_dynamic_port,
        max_kill_timeout_s=client.max_kill_timeout_s,
        node_max_allocs=client.node_max_allocs,
        disable_remote_exec=client.disable_remote_exec,
        gc=_gc_limits(client),
        artifacts=_artifact_limits(client.artifact),
        overrides={key: value for key, value in overrides.items() if value},
        host_env=client.host_env,
        plugins_may_replace=client.plugins_may_replace,
        plugin_config=config.plugins,
        vaults=config.vaults,
        dev=config.dev,
        version=encamp.__version__,
    )


def _gc_limits(client: ClientSettings) -> GcLimits:
    return GcLimits(
        interval_s=client.gc_interval_s,
        disk_usage_percent=client.gc_disk_usage_threshold,
        inode_usage_percent=client.gc_inode_usage_threshold,
        allocs_max=client.gc_max_allocs,
        parallel=client.gc_parallel_destroys,
    )


def _artifact_limits(settings: ArtifactSettings) -> ArtifactLimits:
    return ArtifactLimits(
        timeout_s=settings.http_read_timeout_s,
        download_bytes=settings.http_max_size,
        unpacked_bytes=settings.decompression_size_limit,
        files=settings.decompression_file_count_limit,
        git_timeout_s=settings.git_timeout_s,
        git_files=settings.git_file_count_limit,
        cache_bytes=settings.cache_size,
        refused_networks=settings.refused_networks,
        allow_loopback=settings.allow_loopback,
    )
