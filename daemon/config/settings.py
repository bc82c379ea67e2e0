"""All settings of an agent, with their types and defaults. tables.py says what each one means. Pure.

An empty text or a 0 stands for a default that is detected or derived, where the tables name one. Durations are in
seconds. In configuration files, the keys have no unit suffix (`gc_interval = "1m"`).
"""

from typing import Any

import msgspec

from daemon.model.networking.consul import ConsulSettings
from daemon.model.security.vault import VaultSettings

#: smaller values of min_heartbeat_ttl and heartbeat_grace would take healthy nodes for dead.
HEARTBEAT_MIN_S = 1.0
CERTIFICATE_TTL_MAX_S = 365 * 24 * 3600


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """A group of settings."""


class Ports(Settings, frozen=True, kw_only=True):
    """Ports on which the agent listens."""

    http: int = 4646
    rpc: int = 4647
    serf: int = 4648
    serf_wan: int = 4649
    #: a separate port, so that no other traffic delays the heartbeats of consensus.
    raft: int = 4650
    dns: int = 4653


class Addresses(Settings, frozen=True, kw_only=True):
    """IP addresses to listen on instead of bind_addr: `rpc` for RPC and Raft, `serf` for both gossip pools."""

    rpc: str = ""
    serf: str = ""


class Advertise(Settings, frozen=True, kw_only=True):
    """Addresses at which other agents reach this one, as `host` or `host:port`, if it listens on different ones.

    Empty: the address to listen on; for 0.0.0.0, that of the default route. Without a port: the port from `ports`.
    """

    http: str = ""
    rpc: str = ""
    serf: str = ""
    serf_wan: str = ""
    raft: str = ""


class LogSettings(Settings, frozen=True, kw_only=True):
    """The agent's own log."""

    level: str = "INFO"
    format: str = "text"
    file: str = ""
    rotate_bytes: int = 0
    rotate_duration_s: float = 24 * 3600.0
    rotate_max_files: int = 0


class SnapshotSettings(Settings, frozen=True, kw_only=True):
    """Backups of the state that a server writes regularly."""

    directory: str = ""
    interval_s: float = 3600.0
    retain: int = 24


class ServerSettings(Settings, frozen=True, kw_only=True):
    """The control plane."""

    enabled: bool = False
    bootstrap_expect: int = 1
    retry_join: tuple[str, ...] = ()
    retry_join_wan: tuple[str, ...] = ()
    snapshot: SnapshotSettings = SnapshotSettings()
    num_schedulers: int = 1
    job_gc_interval_s: float = 300.0
    job_gc_threshold_s: float = 4 * 3600.0
    eval_gc_threshold_s: float = 3600.0
    batch_eval_gc_threshold_s: float = 24 * 3600.0
    deployment_gc_threshold_s: float = 3600.0
    node_gc_threshold_s: float = 24 * 3600.0
    min_heartbeat_ttl_s: float = 3.0
    heartbeat_grace_s: float = 7.0
    failover_heartbeat_ttl_s: float = 0.0
    node_restart_grace_s: float = 90.0
    jobs_read_all_variables: bool = False
    job_max_priority: int = 100
    discard_entry: int = 0
    upload_limit_mb: int = 10 * 1024
    result_limit_mb: int = 10 * 1024
    acl_token_gc_threshold_s: float = 3600.0
    authoritative_region: str = ""
    oidc_issuer: str = ""


class AclSettings(Settings, frozen=True, kw_only=True):
    """Access control."""

    enabled: bool = False
    require_token: bool = False
    token_min_expiration_ttl_s: float = 60.0
    token_max_expiration_ttl_s: float = 24 * 3600.0


class AuditFilter(Settings, frozen=True, kw_only=True):
    """Patterns for lines that the audit log leaves out."""

    endpoints: tuple[str, ...] = ()
    stages: tuple[str, ...] = ()
    operations: tuple[str, ...] = ()


class AuditSettings(Settings, frozen=True, kw_only=True):
    """The audit log, with the keys of its only sink."""

    enabled: bool = False
    path: str = ""
    delivery_guarantee: str = "enforced"
    mode: str = "0600"
    rotate_bytes: int = 0
    rotate_duration_s: float = 24 * 3600.0
    rotate_max_files: int = 0
    filters: tuple[AuditFilter, ...] = ()


class Reserved(Settings, frozen=True, kw_only=True):
    """Resources of the node that tasks may not use."""

    cpu: int = 0
    memory_mb: int = 0
    disk_mb: int = 0
    ports: tuple[int, ...] = ()
    cores: tuple[int, ...] = ()


class HostVolumeSettings(Settings, frozen=True, kw_only=True):
    """A directory of the node that jobs can request by name."""

    path: str
    read_only: bool = False


class HostNetworkSettings(Settings, frozen=True, kw_only=True):
    """A named group of the node's addresses, which ports of jobs can request."""

    cidr: str = ""
    interface: str = ""
    reserved_ports: tuple[int, ...] = ()


class IngressNodeSettings(Settings, frozen=True, kw_only=True):
    """How a node serves the routes of services."""

    enabled: bool = False
    address: str = ""
    http_port: int = 80
    https_port: int = 443
    caddy: str = "caddy"
    uid: int = 79999
    public_http_port: int = 0
    public_https_port: int = 0
    trusted_proxies: tuple[str, ...] = ()
    proxy_protocol: tuple[str, ...] = ()

    @property
    def public_ports(self) -> tuple[int, int]:
        """The ports that clients use for HTTP and HTTPS."""
        return self.public_http_port or self.http_port, self.public_https_port or self.https_port


class ArtifactSettings(Settings, frozen=True, kw_only=True):
    """Limits for the artifacts of tasks."""

    http_read_timeout_s: float = 1800.0
    http_max_size: int = 100 << 30
    git_timeout_s: float = 1800.0
    git_file_count_limit: int = 200_000
    decompression_size_limit: int = 100 << 30
    decompression_file_count_limit: int = 4096
    cache_size: int = 10 << 30
    refused_networks: tuple[str, ...] = ()
    allow_loopback: bool = False


class ClientSettings(Settings, frozen=True, kw_only=True):
    """The node role, which runs tasks."""

    enabled: bool = False
    servers: tuple[str, ...] = ()
    meta: dict[str, str] = {}
    node_class: str = ""
    node_pool: str = "default"
    reserved: Reserved = Reserved()
    host_volumes: dict[str, HostVolumeSettings] = {}
    host_networks: dict[str, HostNetworkSettings] = {}
    artifact: ArtifactSettings = ArtifactSettings()
    ingress: IngressNodeSettings = IngressNodeSettings()
    gc_interval_s: float = 60.0
    gc_disk_usage_threshold: float = 80.0
    gc_inode_usage_threshold: float = 70.0
    gc_max_allocs: int = 50
    workspace_cache_mb: int = 10 * 1024
    log_archive_mb: int = 1024
    gc_parallel_destroys: int = 2
    min_dynamic_port: int = 20000
    max_dynamic_port: int = 32000
    max_kill_timeout_s: float | None = None
    node_max_allocs: int = 0
    usage_history_mb: int = 200
    disable_remote_exec: bool = False
    cpu_total_compute: int = 0
    memory_total_mb: int = 0
    disk_total_mb: int = 0
    network_interface: str = ""
    network_address: str = ""
    bind_wildcard_default_host_network: bool = True
    bridge_network_name: str = "encamp"
    bridge_network_subnet: str = "172.26.64.0/20"
    bridge_network_subnet_ipv6: str = ""
    bridge_network_hairpin_mode: bool = True
    private_network_endpoint: str = ""
    cni_config_dir: str = "/opt/cni/config"
    cni_path: str = "/opt/cni/bin"
    serve_dns: bool = True
    host_volumes_dir: str = ""
    host_volume_plugin_dir: str = ""
    host_volume_roots: tuple[str, ...] = ("/srv", "/mnt")
    host_env: tuple[str, ...] = ()
    plugins_may_replace: tuple[str, ...] = ()
    alloc_dir: str = ""
    state_dir: str = ""


class HttpSettings(Settings, frozen=True, kw_only=True):
    """The HTTP API."""

    enabled: bool = True
    access: str = "basic"
    address: str = ""
    loopback: bool = False
    networks: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    origins: tuple[str, ...] = ()
    behind_tls_proxy: bool = False
    response_headers: dict[str, str] = {}
    #: `ui.enabled`.
    serves_ui: bool = True


class TlsSettings(Settings, frozen=True, kw_only=True):
    """TLS for the HTTP API. The files are in PEM."""

    http: bool = False
    auto: bool = False
    auto_ttl_s: float = 30 * 24 * 3600.0
    rpc: bool = False
    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    verify_https_client: bool = False
    tls_min_version: str = "tls12"
    tls_cipher_suites: str = ""


class TelemetrySettings(Settings, frozen=True, kw_only=True):
    """Metrics for Prometheus."""

    prometheus_metrics: bool = False
    address: str = "127.0.0.1"
    publish_allocation_metrics: bool = True
    require_token: bool = False
    default_to_json: bool = False
    max_jobs: int = 1000


class AgentConfig(Settings, frozen=True, kw_only=True):
    """All settings of one agent."""

    #: a server and a node in one process, which keeps nothing on disk and stops its tasks at the end.
    dev: bool = False
    data_dir: str = ""
    bind_addr: str = "127.0.0.1"
    addresses: Addresses = Addresses()
    advertise: Advertise = Advertise()
    key_file: str = ""
    ports: Ports = Ports()
    name: str = ""
    region: str = "global"
    datacenter: str = "dc1"
    log: LogSettings = LogSettings()
    server: ServerSettings = ServerSettings()
    client: ClientSettings = ClientSettings()
    http: HttpSettings = HttpSettings()
    tls: TlsSettings = TlsSettings()
    acl: AclSettings = AclSettings()
    audit: AuditSettings = AuditSettings()
    telemetry: TelemetrySettings = TelemetrySettings()
    consul: ConsulSettings = ConsulSettings()
    #: the real Vaults by name; none: secrets are variables.
    vaults: dict[str, VaultSettings] = {}
    #: plugin name -> its `config` block, which the plugin checks.
    plugins: dict[str, dict[str, Any]] = {}
    #: warnings that do not prevent the start.
    warnings: tuple[str, ...] = ()

    @property
    def http_address(self) -> str:
        """The IP address of the HTTP API."""
        return self.http.address or self.loopback_address

    @property
    def loopback_address(self) -> str:
        """The agent's address on the loopback interface."""
        return self.bind_addr if self.bind_addr.startswith("127.") else "127.0.0.1"

    def listens_on(self, service: str) -> str:
        """The IP address of a service: `rpc`, `raft`, `serf` or `serf_wan`."""
        own = {"rpc": self.addresses.rpc, "raft": self.addresses.rpc, "serf": self.addresses.serf}
        return own.get(service.removesuffix("_wan")) or self.bind_addr

    @property
    def serves_tcp(self) -> bool:
        """Whether the agent also listens on TCP, at `ports.rpc`, and not only on its ipc socket."""
        return self.server.enabled and (self.dev or bool(self.key_file))
