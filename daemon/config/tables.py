"""The blocks and keys of the agent configuration.

Theory: the tables and the reader are the same as for job files.

Not here: Nomad's keys that encamp does not act on (nomad_keys.py).
"""

from __future__ import annotations

from msgspec.structs import replace

from daemon.config.audit import AUDIT
from daemon.config.consul import CONSUL
from daemon.config.http import HEADERS, HTTP, TLS, UI
from daemon.config.settings import (
    AclSettings,
    Addresses,
    Advertise,
    AgentConfig,
    ArtifactSettings,
    ClientSettings,
    HostNetwork,
    HostVolume,
    LogSettings,
    Ports,
    Reserved,
    ServerSettings,
    SnapshotSettings,
)
from daemon.config.telemetry import TelemetrySettings
from daemon.config.vault import VAULT
from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
PORTS = block("ports", "The ports that the agent listens on; 0 means any free port.",
    Key("http", "The HTTP API and metrics."),
    Key("rpc", "RPC from other agents and the command line, on servers with a `key_file` or `-dev`."),
    Key("serf", "Gossip between the servers of a region (UDP and TCP), on servers with a `key_file`."),
    Key("serf_wan", "Gossip between the servers of all regions."),
    Key("raft", "Raft between servers with a `key_file`."),
    Key("dns", "DNS for services, on the loopback interface and the bridge of nodes."),
    struct=Ports,
)
ADVERTISE = block("advertise", "The addresses at which other agents reach this one, each as a host or `host:port`.",
    Key("http", "The address of the HTTP API.", default="the listen address"),
    Key("rpc", "The RPC address. For 0.0.0.0 the default is the address of the default route.",
        default="the listen address"),
    Key("serf", "The address for gossip in the region.", default="the host of `rpc`"),
    Key("serf_wan", "The address for gossip between regions.", default="the host of `rpc`"),
    Key("raft", "The address for Raft.", default="the listen address"),
    struct=Advertise,
)
ADDRESSES = block("addresses", "Listen addresses that differ from `bind_addr`.",
    Key("http", "The same as `http.address`.", field="", default="see `http.address`"),
    Key("rpc", "For RPC and Raft.", default="`bind_addr`"),
    Key("serf", "For both gossip pools.", default="`bind_addr`"),
    struct=Addresses,
)
SERVER_JOIN = block("server_join", "Another place for two keys of `server`.",
    Key("retry_join", "The same as `server.retry_join`."),
    Key("retry_join_wan", "The same as `server.retry_join_wan`."),
    struct=ServerSettings,
)
SNAPSHOT = block("snapshot", "Backups that this server writes by itself.",
    Key("directory", "The absolute path of the directory for them."),
    Key("interval", "The time between two backups.", default="1h"),
    Key("retain", "How many backups are kept.", default="24"),
    struct=SnapshotSettings,
)
SERVER = block("server", "The server role, which stores the cluster's state and schedules jobs.",
    Key("enabled", "Run as a server.", default="false; `-dev`: true"),
    Key("bootstrap_expect",
        "How many servers must find each other before they form a cluster; use the same number on all. With 0, the "
        "server only joins an existing cluster.", default="1; 0 with `retry_join`"),
    Key("retry_join",
        "RPC addresses of other servers. One reachable server is enough, because gossip finds the rest. A DNS name "
        "may resolve to several, and is resolved for each attempt."),
    Key("retry_join_wan", "RPC addresses of servers in other regions."),
    Key("num_schedulers", "How many worker processes evaluate jobs.", default="cores minus 1, at least 1"),
    Key("job_gc_interval", "The interval of garbage collection."),
    Key("job_gc_threshold", "The age at which a dead job is deleted."),
    Key("eval_gc_threshold", "The age at which a finished evaluation and its allocations are deleted."),
    Key("batch_eval_gc_threshold", "The same for batch jobs."),
    Key("deployment_gc_threshold", "The age at which a finished deployment is deleted."),
    Key("node_gc_threshold", "The age at which a node that is down is deleted."),
    Key("min_heartbeat_ttl", "The interval of a node's heartbeats, at least 1s. In a very large cluster it is longer."),
    Key("heartbeat_grace", "How late a heartbeat may be before its node counts as down, at least 1s."),
    Key("failover_heartbeat_ttl", "The least time that nodes get to send a heartbeat to a newly elected leader.",
        default="10s, and more after an outage"),
    Key("node_restart_grace",
        "How long the servers wait for a node whose agent has stopped in an orderly way while its tasks run.",
        default='`"90s"`'),
    Key("acl_token_gc_threshold", "How long an expired ACL token is kept before it is deleted."),
    Key("authoritative_region",
        "The region in which namespaces, node pools, quotas, ACL objects and global tokens are written; all other "
        "regions copy them from there. Set it on the servers of all regions. Without it, each region has its own."),
    Key("oidc_issuer",
        "The URL at which other programs reach `/.well-known/` of an agent's HTTP port. It becomes the claim `iss` in "
        "the identities of tasks. Set it on all servers of the region."),
    Key("job_max_priority",
        "The highest priority that a job may ask for, from 50 to 100. Stored jobs keep theirs. Set it on all servers."),
    Key("jobs_read_all_variables",
        "Let every job read all variables of its namespace, as Nomad does without ACLs. Set it on all servers.",
        default="false; `-dev` without ACLs: true"),
    Child("server_join", SERVER_JOIN, field=""), Child("snapshot", SNAPSHOT),
    struct=ServerSettings,
)
RESERVED = block("reserved", "Resources of the node that tasks do not get.",
    Key("cpu", "CPU time in MHz."),
    Key("memory", "Memory in MB."),
    Key("disk", "Disk space in MB."),
    Key("reserved_ports", 'Ports and ranges, such as `"22,80-90"`.', field=""),
    Key("cores", 'Core numbers and ranges, such as `"0,2-3"`.', field=""),
    struct=Reserved,
)
HOST_VOLUME = block("host_volume", "A directory that jobs may mount, under the name in the label.",
    Key("path", "Its absolute path."),
    Key("read_only", "Allow only read-only mounts.", default="false"),
    struct=HostVolume,
)
HOST_NETWORK = block("host_network",
    "Addresses that ports may ask for with `host_network`. It needs `cidr`, `interface`, or both.",
    Key("cidr", "Use the node's addresses in this range."),
    Key("interface", "Use the addresses of this interface."),
    Key("reserved_ports", "Ports and ranges on this network that tasks do not get.", field=""),
    struct=HostNetwork,
)
ARTIFACT = block("artifact", "Limits for the downloads of tasks.",
    Key("http_read_timeout", "The longest download of a file."),
    Key("http_max_size", "The largest file.", kind="size", default='`"100GB"`'),
    Key("git_timeout", "The longest download of a repository."),
    Key("git_file_count_limit", "The most files in a repository, including its history."),
    Key("decompression_size_limit", "The most bytes in an unpacked archive or a repository.",
        kind="size", default='`"100GB"`'),
    Key("decompression_file_count_limit", "The most files in an archive."),
    Key("cache_size", "The size of the download cache; 0 turns it off.", kind="size", default='`"10GB"`'),
    Key("refused_networks",
        'Networks that nothing is downloaded from, such as `"10.0.0.0/8"`, or `"private"` for all private ranges. '
        "Link-local addresses are always refused."),
    Key("allow_loopback", "Allow downloads from the node's own loopback interface.", default="false; `-dev`: true"),
    struct=ArtifactSettings,
)
CLIENT_JOIN = block("server_join", "Another place for a key of `client`.",
    Key("retry_join", "The same as `client.servers`, to which these are added.", kind="strings"),
)
TEMPLATE = block("template", "Nomad's settings for templates. encamp has none of them.")
CLIENT = block("client", "The node role, which runs tasks.",
    Key("enabled", "Run as a node.", default="false; `-dev`: true"),
    Key("servers",
        "RPC addresses of servers; required unless this agent is a server too. A DNS name may resolve to several. The "
        "node also discovers servers that are not listed."),
    Key("node_class", "A word that jobs can select nodes by, as `${node.class}`."),
    Key("node_pool", "The pool that the node belongs to; not `all`."),
    Key("gc_interval", "How often the node checks its disk usage.", default="1m; `-dev`: 10m"),
    Key("gc_disk_usage_threshold",
        "The disk usage in percent above which the directories of ended allocations are deleted.",
        default="80; `-dev`: 99"),
    Key("gc_inode_usage_threshold", "The same for inodes.", default="70; `-dev`: 99"),
    Key("gc_max_allocs", "The number of allocations above which ended ones are deleted."),
    Key("gc_parallel_destroys", "How many directories are deleted at a time."),
    Key("min_dynamic_port", "The lowest dynamic port."),
    Key("max_dynamic_port", "The highest dynamic port."),
    Key("max_kill_timeout", "The upper limit of a task's `kill_timeout`."),
    Key("node_max_allocs", "The most allocations that the node gets; 0 means no limit."),
    Key("disable_remote_exec", "Refuse `alloc exec` and actions on this node."),
    Key("cpu_total_compute", "The machine's total CPU time in MHz.", default="detected"),
    Key("memory_total_mb", "The machine's memory in MB.", default="detected"),
    Key("disk_total_mb", "The disk space for allocations in MB.", default="detected"),
    Key("network_interface", "The interface whose address tasks get.", default="that of the default route"),
    Key("bridge_network_name", "The name of the bridge for networks of the mode `bridge`."),
    Key("bridge_network_subnet",
        "The IPv4 range for allocations on the bridge. Nothing else in your network may use it."),
    Key("bridge_network_subnet_ipv6",
        "An IPv6 range for allocations on the bridge. It must have at least as many addresses as the IPv4 range."),
    Key("bridge_network_hairpin_mode", "Let an allocation reach its own mapped ports at the node's address."),
    Key("cni_config_dir", "The directory with the files that define CNI networks."),
    Key("cni_path", "The directories with CNI plugins, separated by colons. Debian installs them in `/usr/lib/cni`."),
    Key("serve_dns", "Answer DNS queries for services at `ports.dns`."),
    Key("host_volumes_dir", "The directory in which dynamic host volumes are created.",
        default="`host_volumes` in `data_dir`"),
    Key("host_volume_plugin_dir", "The directory with the programs that create dynamic host volumes.",
        default="`host_volume_plugins` in `data_dir`"),
    Key("host_volume_roots", "The directories below which `encamp volume register` may register a volume.",
        default="/srv and /mnt; `-dev`: all"),
    Key("host_env", "Further variables of the agent's environment, as names or patterns, that raw_exec tasks inherit."),
    Key("plugins_may_replace",
        "The built-in drivers, attributes and resources (such as `memory_mb`) that third-party plugins may replace."),
    Key("alloc_dir", "The absolute path of the allocations' directories.", default="`alloc` in `data_dir`"),
    Key("state_dir", "The absolute path of the node's local state.", default="`client` in `data_dir`"),
    Child("meta", None, doc="Your own key-value pairs, which jobs can select nodes by, as in `${meta.rack}`."),
    Child("chroot_env", None, field="",
        doc='The host paths that exec and java tasks see, and where, as in `"/usr" = "/usr"`. The default is the '
        "system directories and `/etc`."),
    Child("options", None, field="",
        doc="Nomad's older form of some settings of drivers, such as `\"driver.raw_exec.enable\" = \"1\"`. A `plugin` "
        "block overrides them."),
    Child("server_join", CLIENT_JOIN, field=""), Child("template", TEMPLATE, field=""), Child("reserved", RESERVED),
    Child("artifact", ARTIFACT), Child("host_volume", HOST_VOLUME), Child("host_network", HOST_NETWORK),
    struct=ClientSettings,
)
ACL = block("acl", "Access control with tokens and policies. Only servers use it.",
    Key("enabled", "Give requests with a token exactly the rights of that token. Set it on all servers."),
    Key("token_min_expiration_ttl", "The shortest lifetime of a token that expires."),
    Key("token_max_expiration_ttl", "The longest lifetime of a token that expires."),
    struct=AclSettings,
)
TELEMETRY = block("telemetry", "Metrics for Prometheus.",
    Key("prometheus_metrics", "Serve metrics at `/v1/metrics` on `ports.http`."),
    Key("address", "The IP address to serve them at."),
    Key("require_token", 'Serve them only for an ACL token with `agent { policy = "read" }`.'),
    Key("default_to_json",
        "Answer with Nomad's JSON unless the request asks for text, as Prometheus does. Nomad's clients need this."),
    Key("publish_allocation_metrics", "Include the CPU time, memory and restarts of each task."),
    struct=TelemetrySettings,
)
PLUGIN = block("plugin", "The settings of the driver or device plugin that the label names.",
    Child("config", None, doc="The plugin's own keys; see `encamp help driver-config`."),
)
LOG = block("log", "The keys at the top level that are about the agent's own log.",
    Key("log_level", "`TRACE`, `DEBUG`, `INFO`, `WARN`, `ERROR` or `OFF`.",
        field="level", default="INFO; `-dev`: DEBUG"),
    Key("log_format", "`text` or `json`.", field="format"),
    Key("log_json", 'The same as `log_format = "json"`.', field="", kind="bool", default="`false`"),
    Key("log_file", "A file, or a directory that ends in `/`, to log to in addition to standard error.", field="file"),
    Key("log_rotate_bytes", "Rotate the log file at this size; with 0, size does not matter.", field="rotate_bytes"),
    Key("log_rotate_duration", "Rotate the log file at this age.", field="rotate_duration_s"),
    Key("log_rotate_max_files", "How many rotated files are kept; 0 keeps all.", field="rotate_max_files"),
    struct=LogSettings,
)
AGENT = block("configuration", "The keys at the top level of an agent's configuration.",
    Key("data_dir",
        "The absolute path of the directory for all persistent data. The agent makes it unreadable for other users.",
        default="required without `-dev`"),
    Key("bind_addr", "The address to listen on. Any address other than loopback requires a `key_file`."),
    Key("key_file",
        "The absolute path of the keys: `cluster.key` on servers, `node.key` on nodes. The keys themselves are never "
        "in the configuration."),
    Key("name", "The name of the node and the server.", default="the host's name"),
    Key("region", "The region of this agent. The servers of a region elect one leader."),
    Key("datacenter", "The datacenter, which jobs select nodes by."),
    *(replace(key, field="") for key in LOG.keys),
    Child("ports", PORTS), Child("addresses", ADDRESSES), Child("advertise", ADVERTISE), Child("server", SERVER),
    Child("client", CLIENT), Child("http", HTTP), Child("acl", ACL), Child("telemetry", TELEMETRY),
    Child("audit", AUDIT), Child("plugin", PLUGIN, field="plugins"), Child("tls", TLS), Child("consul", CONSUL),
    Child("ui", UI, field=""), Child("vault", VAULT, field="", many=True),
    Child(HEADERS, None, doc="Headers that are added to every HTTP answer.", field=""),
    struct=AgentConfig,
)
# fmt: on
