"""The blocks and keys of the agent configuration.

Theory: the tables and the reader are the same as for job files.

Not here: Nomad's keys that encamp does not act on (nomad_keys.py).
"""

from __future__ import annotations

from daemon.config.audit import AUDIT
from daemon.config.consul import CONSUL
from daemon.config.http import HEADERS, HTTP, TLS, UI
from daemon.config.vault import VAULT
from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
PORTS = block("ports", "The ports that the agent listens on; 0 means any free port.",
    Key("http", "int", "`4646`", "The HTTP API and metrics."),
    Key("rpc", "int", "`4647`", "RPC from other agents and the command line, on servers with a `key_file` or `-dev`."),
    Key("serf", "int", "`4648`", "Gossip between the servers of a region (UDP and TCP), on servers with a `key_file`."),
    Key("serf_wan", "int", "`4649`", "Gossip between the servers of all regions."),
    Key("raft", "int", "`4650`", "Raft between servers with a `key_file`."),
    Key("dns", "int", "`4653`", "DNS for services, on the loopback interface and the bridge of nodes."),
)
ADVERTISE = block("advertise", "The addresses at which other agents reach this one, each as a host or `host:port`.",
    Key("http", "string", "the listen address", "The address of the HTTP API."),
    Key("rpc", "string", "the listen address",
        "The RPC address. For 0.0.0.0 the default is the address of the default route."),
    Key("serf", "string", "the host of `rpc`", "The address for gossip in the region."),
    Key("serf_wan", "string", "the host of `rpc`", "The address for gossip between regions."),
    Key("raft", "string", "the listen address", "The address for Raft."),
)
ADDRESSES = block("addresses", "Listen addresses that differ from `bind_addr`.",
    Key("http", "string", "see `http.address`", "The same as `http.address`."),
    Key("rpc", "string", "`bind_addr`", "For RPC and Raft."),
    Key("serf", "string", "`bind_addr`", "For both gossip pools."),
)
SERVER_JOIN = block("server_join", "Another place for two keys of `server`.",
    Key("retry_join", "strings", "none", "The same as `server.retry_join`."),
    Key("retry_join_wan", "strings", "none", "The same as `server.retry_join_wan`."),
)
SNAPSHOT = block("snapshot", "Backups that this server writes by itself.",
    Key("directory", "string", "none", "The absolute path of the directory for them."),
    Key("interval", "duration", "1h", "The time between two backups."),
    Key("retain", "int", "24", "How many backups are kept."),
)
SERVER = block("server", "The server role, which stores the cluster's state and schedules jobs.",
    Key("enabled", "bool", "false; `-dev`: true", "Run as a server."),
    Key("bootstrap_expect", "int", "1; 0 with `retry_join`",
        "How many servers must find each other before they form a cluster; use the same number on all. With 0, "
        "the server only joins an existing cluster."),
    Key("retry_join", "strings", "none",
        "RPC addresses of other servers. One reachable server is enough, because gossip finds the rest. A DNS "
        "name may resolve to several, and is resolved for each attempt."),
    Key("retry_join_wan", "strings", "none", "RPC addresses of servers in other regions."),
    Key("num_schedulers", "int", "cores minus 1, at least 1", "How many worker processes evaluate jobs."),
    Key("job_gc_interval", "duration", '`"5m"`', "The interval of garbage collection."),
    Key("job_gc_threshold", "duration", '`"4h"`', "The age at which a dead job is deleted."),
    Key("eval_gc_threshold", "duration", '`"1h"`',
        "The age at which a finished evaluation and its allocations are deleted."),
    Key("batch_eval_gc_threshold", "duration", '`"24h"`', "The same for batch jobs."),
    Key("deployment_gc_threshold", "duration", '`"1h"`', "The age at which a finished deployment is deleted."),
    Key("node_gc_threshold", "duration", '`"24h"`', "The age at which a node that is down is deleted."),
    Key("min_heartbeat_ttl", "duration", '`"3s"`',
        "The interval of a node's heartbeats, at least 1s. In a very large cluster it is longer."),
    Key("heartbeat_grace", "duration", '`"7s"`',
        "How late a heartbeat may be before its node counts as down, at least 1s."),
    Key("failover_heartbeat_ttl", "duration", "10s, and more after an outage",
        "The least time that nodes get to send a heartbeat to a newly elected leader."),
    Key("node_restart_grace", "duration", '`"90s"`',
        "How long the servers wait for a node whose agent has stopped in an orderly way while its tasks run."),
    Key("acl_token_gc_threshold", "duration", '`"1h"`', "How long an expired ACL token is kept before it is deleted."),
    Key("authoritative_region", "string", "none",
        "The region in which namespaces, node pools, quotas, ACL objects and global tokens are written; all other "
        "regions copy them from there. Set it on the servers of all regions. Without it, each region has its own."),
    Key("oidc_issuer", "string", "none",
        "The URL at which other programs reach `/.well-known/` of an agent's HTTP port. It becomes the claim `iss` "
        "in the identities of tasks. Set it on all servers of the region."),
    Key("job_max_priority", "int", "`100`",
        "The highest priority that a job may ask for, from 50 to 100. Stored jobs keep theirs. Set it on all servers."),
    Key("jobs_read_all_variables", "bool", "false; `-dev` without ACLs: true",
        "Let every job read all variables of its namespace, as Nomad does without ACLs. Set it on all servers."),
    Child("server_join", SERVER_JOIN), Child("snapshot", SNAPSHOT),
)
RESERVED = block("reserved", "Resources of the node that tasks do not get.",
    Key("cpu", "int", "`0`", "CPU time in MHz."),
    Key("memory", "int", "`0`", "Memory in MB."),
    Key("disk", "int", "`0`", "Disk space in MB."),
    Key("reserved_ports", "string", "none", 'Ports and ranges, such as `"22,80-90"`.'),
    Key("cores", "string", "none", 'Core numbers and ranges, such as `"0,2-3"`.'),
)
HOST_VOLUME = block("host_volume", "A directory that jobs may mount, under the name in the label.",
    Key("path", "string", "required", "Its absolute path."),
    Key("read_only", "bool", "false", "Allow only read-only mounts."),
)
HOST_NETWORK = block("host_network",
    "Addresses that ports may ask for with `host_network`. It needs `cidr`, `interface`, or both.",
    Key("cidr", "string", "none", "Use the node's addresses in this range."),
    Key("interface", "string", "none", "Use the addresses of this interface."),
    Key("reserved_ports", "string", "none", "Ports and ranges on this network that tasks do not get."),
)
ARTIFACT = block("artifact", "Limits for the downloads of tasks.",
    Key("http_read_timeout", "duration", '`"30m"`', "The longest download of a file."),
    Key("http_max_size", "size", '`"100GB"`', "The largest file."),
    Key("git_timeout", "duration", '`"30m"`', "The longest download of a repository."),
    Key("git_file_count_limit", "int", "`200000`", "The most files in a repository, including its history."),
    Key("decompression_size_limit", "size", '`"100GB"`', "The most bytes in an unpacked archive or a repository."),
    Key("decompression_file_count_limit", "int", "`4096`", "The most files in an archive."),
    Key("cache_size", "size", '`"10GB"`', "The size of the download cache; 0 turns it off."),
    Key("refused_networks", "strings", "none",
        'Networks that nothing is downloaded from, such as `"10.0.0.0/8"`, or `"private"` for all private '
        "ranges. Link-local addresses are always refused."),
    Key("allow_loopback", "bool", "false; `-dev`: true", "Allow downloads from the node's own loopback interface."),
)
CLIENT_JOIN = block("server_join", "Another place for a key of `client`.",
    Key("retry_join", "strings", "none", "The same as `client.servers`, to which these are added."),
)
TEMPLATE = block("template", "Nomad's settings for templates. encamp has none of them.")
CLIENT = block("client", "The node role, which runs tasks.",
    Key("enabled", "bool", "false; `-dev`: true", "Run as a node."),
    Key("servers", "strings", "none",
        "RPC addresses of servers; required unless this agent is a server too. A DNS name may resolve to several. "
        "The node also discovers servers that are not listed."),
    Key("node_class", "string", "none", "A word that jobs can select nodes by, as `${node.class}`."),
    Key("node_pool", "string", '`"default"`', "The pool that the node belongs to; not `all`."),
    Key("gc_interval", "duration", "1m; `-dev`: 10m", "How often the node checks its disk usage."),
    Key("gc_disk_usage_threshold", "number", "80; `-dev`: 99",
        "The disk usage in percent above which the directories of ended allocations are deleted."),
    Key("gc_inode_usage_threshold", "number", "70; `-dev`: 99", "The same for inodes."),
    Key("gc_max_allocs", "int", "`50`", "The number of allocations above which ended ones are deleted."),
    Key("gc_parallel_destroys", "int", "`2`", "How many directories are deleted at a time."),
    Key("min_dynamic_port", "int", "`20000`", "The lowest dynamic port."),
    Key("max_dynamic_port", "int", "`32000`", "The highest dynamic port."),
    Key("max_kill_timeout", "duration", '`"30s"`', "The upper limit of a task's `kill_timeout`."),
    Key("node_max_allocs", "int", "`0`", "The most allocations that the node gets; 0 means no limit."),
    Key("disable_remote_exec", "bool", "`false`", "Refuse `alloc exec` and actions on this node."),
    Key("cpu_total_compute", "int", "detected", "The machine's total CPU time in MHz."),
    Key("memory_total_mb", "int", "detected", "The machine's memory in MB."),
    Key("disk_total_mb", "int", "detected", "The disk space for allocations in MB."),
    Key("network_interface", "string", "that of the default route", "The interface whose address tasks get."),
    Key("bridge_network_name", "string", '`"encamp"`', "The name of the bridge for networks of the mode `bridge`."),
    Key("bridge_network_subnet", "string", '`"172.26.64.0/20"`',
        "The IPv4 range for allocations on the bridge. Nothing else in your network may use it."),
    Key("bridge_network_subnet_ipv6", "string", "none",
        "An IPv6 range for allocations on the bridge. It must have at least as many addresses as the IPv4 range."),
    Key("bridge_network_hairpin_mode", "bool", "`true`",
        "Let an allocation reach its own mapped ports at the node's address."),
    Key("cni_config_dir", "string", '`"/opt/cni/config"`', "The directory with the files that define CNI networks."),
    Key("cni_path", "string", '`"/opt/cni/bin"`',
        "The directories with CNI plugins, separated by colons. Debian installs them in `/usr/lib/cni`."),
    Key("serve_dns", "bool", "`true`", "Answer DNS queries for services at `ports.dns`."),
    Key("host_volumes_dir", "string", "`host_volumes` in `data_dir`",
        "The directory in which dynamic host volumes are created."),
    Key("host_volume_plugin_dir", "string", "`host_volume_plugins` in `data_dir`",
        "The directory with the programs that create dynamic host volumes."),
    Key("host_volume_roots", "strings", "/srv and /mnt; `-dev`: all",
        "The directories below which `encamp volume register` may register a volume."),
    Key("host_env", "strings", "none",
        "Further variables of the agent's environment, as names or patterns, that raw_exec tasks inherit."),
    Key("plugins_may_replace", "strings", "none",
        "The built-in drivers, attributes and resources (such as `memory_mb`) that third-party plugins may "
        "replace."),
    Key("alloc_dir", "string", "`alloc` in `data_dir`", "The absolute path of the allocations' directories."),
    Key("state_dir", "string", "`client` in `data_dir`", "The absolute path of the node's local state."),
    Child("meta", None, doc="Your own key-value pairs, which jobs can select nodes by, as in `${meta.rack}`."),
    Child("chroot_env", None, doc=
        'The host paths that exec and java tasks see, and where, as in `"/usr" = "/usr"`. The default is the '
        "system directories and `/etc`."),
    Child("options", None, doc=
        "Nomad's older form of some settings of drivers, such as `\"driver.raw_exec.enable\" = \"1\"`. A `plugin` "
        "block overrides them."),
    Child("server_join", CLIENT_JOIN), Child("template", TEMPLATE),
    Child("reserved", RESERVED), Child("artifact", ARTIFACT), Child("host_volume", HOST_VOLUME, many=True, labels=1),
    Child("host_network", HOST_NETWORK, many=True, labels=1),
)
ACL = block("acl", "Access control with tokens and policies. Only servers use it.",
    Key("enabled", "bool", "`false`",
        "Give requests with a token exactly the rights of that token. Set it on all servers."),
    Key("token_min_expiration_ttl", "duration", '`"1m"`', "The shortest lifetime of a token that expires."),
    Key("token_max_expiration_ttl", "duration", '`"24h"`', "The longest lifetime of a token that expires."),
)
TELEMETRY = block("telemetry", "Metrics for Prometheus.",
    Key("prometheus_metrics", "bool", "`false`", "Serve metrics at `/v1/metrics` on `ports.http`."),
    Key("address", "string", '`"127.0.0.1"`', "The IP address to serve them at."),
    Key("require_token", "bool", "`false`", 'Serve them only for an ACL token with `agent { policy = "read" }`.'),
    Key("default_to_json", "bool", "`false`",
        "Answer with Nomad's JSON unless the request asks for text, as Prometheus does. Nomad's clients need this."),
    Key("publish_allocation_metrics", "bool", "`true`", "Include the CPU time, memory and restarts of each task."),
)
PLUGIN = block("plugin", "The settings of the driver or device plugin that the label names.",
    Child("config", None, doc="The plugin's own keys; see `encamp help driver-config`."),
)
AGENT = block("configuration", "The keys at the top level of an agent's configuration.",
    Key("data_dir", "string", "required without `-dev`",
        "The absolute path of the directory for all persistent data. The agent makes it unreadable for other "
        "users."),
    Key("bind_addr", "string", '`"127.0.0.1"`',
        "The address to listen on. Any address other than loopback requires a `key_file`."),
    Key("key_file", "string", "none",
        "The absolute path of the keys: `cluster.key` on servers, `node.key` on nodes. The keys themselves are "
        "never in the configuration."),
    Key("name", "string", "the host's name", "The name of the node and the server."),
    Key("region", "string", '`"global"`', "The region of this agent. The servers of a region elect one leader."),
    Key("datacenter", "string", '`"dc1"`', "The datacenter, which jobs select nodes by."),
    Key("log_level", "string", "INFO; `-dev`: DEBUG", "`TRACE`, `DEBUG`, `INFO`, `WARN`, `ERROR` or `OFF`."),
    Key("log_format", "string", '`"text"`', "`text` or `json`."),
    Key("log_json", "bool", "`false`", 'The same as `log_format = "json"`.'),
    Key("log_file", "string", "none",
        "A file, or a directory that ends in `/`, to log to in addition to standard error."),
    Key("log_rotate_bytes", "int", "`0`", "Rotate the log file at this size; with 0, size does not matter."),
    Key("log_rotate_duration", "duration", '`"24h"`', "Rotate the log file at this age."),
    Key("log_rotate_max_files", "int", "`0`", "How many rotated files are kept; 0 keeps all."),
    Child("ports", PORTS), Child("addresses", ADDRESSES), Child("advertise", ADVERTISE), Child("server", SERVER),
    Child("client", CLIENT), Child("http", HTTP), Child("acl", ACL), Child("telemetry", TELEMETRY),
    Child("audit", AUDIT), Child("plugin", PLUGIN, many=True, labels=1), Child("tls", TLS),
    Child("consul", CONSUL), Child("ui", UI),
    Child("vault", VAULT, many=True),
    Child(HEADERS, None, doc="Headers that are added to every HTTP answer."),
)
# fmt: on
