"""All settings of an agent: frozen groups, each setting with its meaning, unit and default. Pure.

Durations are in seconds. In configuration files, the keys have no unit suffix (`gc_interval = "1m"`).
"""

from typing import Any

import msgspec

from daemon.config.telemetry import TelemetrySettings
from daemon.model.consul import ConsulSettings
from daemon.model.vault import VaultSettings

#: smaller values of min_heartbeat_ttl and heartbeat_grace would take healthy nodes for dead.
HEARTBEAT_MIN_S = 1.0


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """A group of settings."""


class Ports(Settings, frozen=True, kw_only=True):
    """Ports on which the agent listens, all at `bind_addr`. 0: any free port (for tests)."""

    #: HTTP API.
    http: int = 4646
    #: RPC between agents and from the command line.
    rpc: int = 4647
    #: gossip between the servers of a region.
    serf: int = 4648
    #: gossip between the servers of all regions.
    serf_wan: int = 4649
    #: consensus between servers; a separate port, so that no other traffic delays its heartbeats.
    raft: int = 4650
    #: the node's name server, which listens on the loopback interface and the bridge only.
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

    #: TRACE, DEBUG, INFO, WARN, ERROR or OFF. -dev: DEBUG.
    level: str = "INFO"
    #: `text` for people, `json` for programs (the same as `log_json = true`).
    format: str = "text"
    #: log file, or a folder with a / at its end, in addition to standard output; empty: none.
    file: str = ""
    #: size in bytes at which a new file is started; 0: no limit.
    rotate_bytes: int = 0
    #: age at which a new file is started.
    rotate_duration_s: float = 24 * 3600.0
    #: number of old files to keep; 0: all.
    rotate_max_files: int = 0


class SnapshotSettings(Settings, frozen=True, kw_only=True):
    """Backups of the state that a server writes regularly."""

    #: absolute path of a folder; empty: no backups.
    directory: str = ""
    #: time between two backups.
    interval_s: float = 3600.0
    #: number of backups to keep.
    retain: int = 24


class ServerSettings(Settings, frozen=True, kw_only=True):
    """The control plane."""

    #: whether this agent is a server. -dev: yes.
    enabled: bool = False
    #: servers that must have found each other before they create a cluster; 0: only join an existing one.
    #: Default: 1, but 0 with retry_join.
    bootstrap_expect: int = 1
    #: RPC addresses (`host:port`) of other servers; tried until one of them accepts this server.
    retry_join: tuple[str, ...] = ()
    #: the same for servers of other regions.
    retry_join_wan: tuple[str, ...] = ()
    snapshot: SnapshotSettings = SnapshotSettings()
    #: worker processes that evaluate jobs. Default: the number of cores minus one, at least 1.
    num_schedulers: int = 1
    #: tables.py describes these times.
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
    #: every job may read all variables of its namespace, as in Nomad without ACLs. -dev without ACLs: yes.
    jobs_read_all_variables: bool = False
    job_max_priority: int = 100
    #: time after which an expired token is deleted.
    acl_token_gc_threshold_s: float = 3600.0
    #: the region whose namespaces, pools and ACL objects all others copy; empty: each has its own.
    authoritative_region: str = ""
    #: the URL at which others reach the HTTP API, for `iss` in the identities of tasks; empty: no such claim.
    oidc_issuer: str = ""


class AclSettings(Settings, frozen=True, kw_only=True):
    """Access control."""

    enabled: bool = False
    #: limits for the lifetime of tokens that expire.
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
    #: default: `audit/audit.log` in data_dir.
    path: str = ""
    #: `enforced` or `best-effort`.
    delivery_guarantee: str = "enforced"
    #: octal.
    mode: str = "0600"
    #: these three are as in `LogSettings`.
    rotate_bytes: int = 0
    rotate_duration_s: float = 24 * 3600.0
    rotate_max_files: int = 0
    filters: tuple[AuditFilter, ...] = ()


class Reserved(Settings, frozen=True, kw_only=True):
    """Resources of the node that tasks may not use."""

    #: MHz.
    cpu: int = 0
    #: MB.
    memory_mb: int = 0
    #: MB.
    disk_mb: int = 0
    #: ports that no task gets, such as `22,80-90`.
    ports: tuple[int, ...] = ()
    #: cores, such as `0,2-3`; their share of the MHz is reserved too.
    cores: tuple[int, ...] = ()


class HostVolume(Settings, frozen=True, kw_only=True):
    """A directory of the node that jobs can request by name."""

    #: absolute path; it must exist when the agent starts.
    path: str
    #: tasks may not write to it.
    read_only: bool = False


class HostNetwork(Settings, frozen=True, kw_only=True):
    """A named group of the node's addresses, which ports of jobs can request."""

    #: only addresses in this range; empty: any.
    cidr: str = ""
    #: only addresses of this interface; empty: any.
    interface: str = ""
    #: ports that jobs never get.
    reserved_ports: tuple[int, ...] = ()


class ArtifactSettings(Settings, frozen=True, kw_only=True):
    """Limits for the artifacts of tasks."""

    #: the longest download of a file.
    http_read_timeout_s: float = 1800.0
    #: bytes of a file.
    http_max_size: int = 100 << 30
    #: the longest download of a repository.
    git_timeout_s: float = 1800.0
    #: files of a repository, with its history.
    git_file_count_limit: int = 200_000
    #: bytes of all files of an archive or a repository.
    decompression_size_limit: int = 100 << 30
    #: files of an archive.
    decompression_file_count_limit: int = 4096
    #: bytes of files with a checksum, and of commits, that are kept for the next task; 0: none.
    cache_size: int = 10 << 30
    #: networks from which nothing is downloaded, such as `10.0.0.0/8`; `private` stands for several.
    refused_networks: tuple[str, ...] = ()
    #: jobs may download from the node's own loopback interface. -dev: yes.
    allow_loopback: bool = False


class ClientSettings(Settings, frozen=True, kw_only=True):
    """The node role, which runs tasks."""

    #: whether this agent runs tasks. -dev: yes.
    enabled: bool = False
    #: RPC addresses (`host:port`) of servers. Empty: the server in this same agent.
    servers: tuple[str, ...] = ()
    #: free key/value pairs, with which jobs can select nodes: `${meta.rack}`.
    meta: dict[str, str] = {}
    #: one word, with which jobs can select nodes: `${node.class}`.
    node_class: str = ""
    #: the node pool of this node; not `all`, which means every pool.
    node_pool: str = "default"
    reserved: Reserved = Reserved()
    #: name -> directory.
    host_volumes: dict[str, HostVolume] = {}
    #: name -> addresses.
    host_networks: dict[str, HostNetwork] = {}
    artifact: ArtifactSettings = ArtifactSettings()
    #: time between two checks of the disk space.
    gc_interval_s: float = 60.0
    #: percent of used disk space above which dead allocations are removed. -dev: 99.
    gc_disk_usage_threshold: float = 80.0
    #: percent of used inodes above which dead allocations are removed. -dev: 99.
    gc_inode_usage_threshold: float = 70.0
    #: number of allocations, including dead ones, above which dead ones are removed.
    gc_max_allocs: int = 50
    #: number of allocations that are removed in parallel.
    gc_parallel_destroys: int = 2
    #: first port of the range for dynamic ports.
    min_dynamic_port: int = 20000
    #: last port of the range for dynamic ports.
    max_dynamic_port: int = 32000
    #: upper limit for a task's kill_timeout.
    max_kill_timeout_s: float = 30.0
    #: the most allocations that the node gets; 0: no limit.
    node_max_allocs: int = 0
    #: refuse `alloc exec` and actions.
    disable_remote_exec: bool = False
    #: MHz of the whole machine; 0: detected.
    cpu_total_compute: int = 0
    #: MB of the whole machine; 0: detected.
    memory_total_mb: int = 0
    #: MB for allocations; 0: detected.
    disk_total_mb: int = 0
    #: interface whose address tasks get; empty: the interface of the default route.
    network_interface: str = ""
    #: bridge for the networks of allocations. Each node on a machine needs its own.
    bridge_network_name: str = "encamp"
    #: addresses for them; no other network of the machine may use the range.
    bridge_network_subnet: str = "172.26.64.0/20"
    #: the IPv6 range of the bridge, at least as large as the IPv4 range; empty: no IPv6.
    bridge_network_subnet_ipv6: str = ""
    #: an allocation reaches its own mapped ports at the node's address.
    bridge_network_hairpin_mode: bool = True
    #: folder with files that define networks of CNI plugins.
    cni_config_dir: str = "/opt/cni/config"
    #: folders of the plugins, separated by colons.
    cni_path: str = "/opt/cni/bin"
    #: answer DNS queries for the names of services, at `ports.dns`.
    serve_dns: bool = True
    #: folder in which `volume create` makes volumes. Default: `host_volumes` in data_dir.
    host_volumes_dir: str = ""
    #: folder with programs that make volumes. Default: `host_volume_plugins` in data_dir.
    host_volume_plugin_dir: str = ""
    #: folders whose directories `volume register` may offer to jobs. -dev: all.
    host_volume_roots: tuple[str, ...] = ("/srv", "/mnt")
    #: environment variables of the agent for raw_exec tasks, besides PATH, HOME, LANG etc.: names, or patterns as
    #: `APP_*`.
    host_env: tuple[str, ...] = ()
    #: names of built-in drivers, attributes and resources that plugins of third parties may replace.
    plugins_may_replace: tuple[str, ...] = ()
    #: folder for the directories of allocations. Default: `alloc` in data_dir.
    alloc_dir: str = ""
    #: folder for the node's own state. Default: `client` in data_dir.
    state_dir: str = ""


class HttpSettings(Settings, frozen=True, kw_only=True):
    """The HTTP API."""

    enabled: bool = True
    #: `basic`, or `open`: all routes without a token. Only that of servers counts. -dev without ACLs: `open`.
    access: str = "basic"
    #: IP address to listen on, at `ports.http`. Default: bind_addr if that is of this machine only, else 127.0.0.1.
    address: str = ""
    #: listen on 127.0.0.1 as well.
    loopback: bool = False
    #: networks from which requests are answered, such as `10.0.0.0/8`; this machine may always ask.
    networks: tuple[str, ...] = ()
    #: host names under which requests without TLS or a token are answered.
    hosts: tuple[str, ...] = ()
    #: web pages that may use the API, such as `https://example.com`.
    origins: tuple[str, ...] = ()
    #: tokens may come from other machines without TLS.
    behind_tls_proxy: bool = False
    #: added to every answer.
    response_headers: dict[str, str] = {}
    #: `ui.enabled`.
    serves_ui: bool = True


class TlsSettings(Settings, frozen=True, kw_only=True):
    """TLS for the HTTP API. The files are in PEM."""

    http: bool = False
    #: an error: RPC is encrypted with the keys of key_file.
    rpc: bool = False
    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    #: clients need a certificate that a CA in ca_file has signed.
    verify_https_client: bool = False
    tls_min_version: str = "tls12"
    #: IANA names, separated by commas; empty: all that are supported.
    tls_cipher_suites: str = ""


class AgentConfig(Settings, frozen=True, kw_only=True):
    """All settings of one agent."""

    #: a server and a node in one process, which keeps nothing on disk and stops its tasks at the end.
    dev: bool = False
    #: absolute directory for all persistent data. It may be empty only with -dev, which uses a temporary directory.
    data_dir: str = ""
    #: address to listen on; other than loopback only with a key_file.
    bind_addr: str = "127.0.0.1"
    addresses: Addresses = Addresses()
    advertise: Advertise = Advertise()
    #: path of a key file from `encamp operator keygen`: cluster.key on servers, node.key on nodes. Never a key itself.
    key_file: str = ""
    ports: Ports = Ports()
    #: name of this node and server. Default: the host's name.
    name: str = ""
    #: region; the servers of a region elect one leader.
    region: str = "global"
    #: datacenter of this node; jobs can select nodes by it.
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
