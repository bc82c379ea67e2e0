"""The blocks and keys of the agent configuration: supported ones, and those of Nomad that are not supported.

Theory: the tables and the reader are the same as for job files. A Nomad setting that would change the agent's
behaviour, but has no effect here, is an error. So is every block about security, with a message of its own.
"""

from __future__ import annotations

from daemon.jobspec.schema.tables import BlockDef, Child, Key
from daemon.jobspec.support import Support


def _keys(**kinds: str) -> tuple[Key, ...]:
    return tuple(Key(name, kind) for name, kind in kinds.items())


PORTS = BlockDef("ports", _keys(http="int", rpc="int", serf="int", serf_wan="int", raft="int", dns="int"))
ADVERTISE = BlockDef(
    "advertise", _keys(http="string", rpc="string", serf="string", serf_wan="string", raft="string")
)
ADDRESSES = BlockDef("addresses", _keys(http="string", rpc="string", serf="string"))
SERVER_JOIN = BlockDef("server_join", _keys(retry_join="strings", retry_join_wan="strings"))
SNAPSHOT = BlockDef("snapshot", _keys(directory="string", interval="duration", retain="int"))
SERVER = BlockDef(
    "server",
    _keys(
        enabled="bool",
        bootstrap_expect="int",
        retry_join="strings",
        retry_join_wan="strings",
        num_schedulers="int",
        job_gc_interval="duration",
        job_gc_threshold="duration",
        eval_gc_threshold="duration",
        batch_eval_gc_threshold="duration",
        deployment_gc_threshold="duration",
        node_gc_threshold="duration",
        jobs_read_all_variables="bool",
    ),
    (Child("server_join", SERVER_JOIN), Child("snapshot", SNAPSHOT)),
)
RESERVED = BlockDef(
    "reserved", _keys(cpu="int", memory="int", disk="int", reserved_ports="string", cores="string")
)
HOST_VOLUME = BlockDef("host_volume", _keys(path="string", read_only="bool"))
HOST_NETWORK = BlockDef("host_network", _keys(cidr="string", interface="string", reserved_ports="string"))
ARTIFACT = BlockDef(
    "artifact",
    _keys(
        http_read_timeout="duration",
        http_max_size="size",
        git_timeout="duration",
        git_file_count_limit="int",
        decompression_size_limit="size",
        decompression_file_count_limit="int",
        cache_size="size",
        refused_networks="strings",
        allow_loopback="bool",
    ),
)
CLIENT = BlockDef(
    "client",
    _keys(
        enabled="bool",
        servers="strings",
        node_class="string",
        node_pool="string",
        gc_interval="duration",
        gc_disk_usage_threshold="number",
        gc_inode_usage_threshold="number",
        gc_max_allocs="int",
        gc_parallel_destroys="int",
        min_dynamic_port="int",
        max_dynamic_port="int",
        max_kill_timeout="duration",
        cpu_total_compute="int",
        memory_total_mb="int",
        disk_total_mb="int",
        network_interface="string",
        bridge_network_name="string",
        bridge_network_subnet="string",
        bridge_network_subnet_ipv6="string",
        bridge_network_hairpin_mode="bool",
        cni_config_dir="string",
        cni_path="string",
        serve_dns="bool",
        host_volumes_dir="string",
        host_volume_plugin_dir="string",
        host_volume_roots="strings",
        host_env="strings",
        plugins_may_replace="strings",
        alloc_dir="string",
        state_dir="string",
    ),
    (
        Child("meta", None),
        Child("chroot_env", None),
        Child("reserved", RESERVED),
        Child("artifact", ARTIFACT),
        Child("host_volume", HOST_VOLUME, many=True, labels=1),
        Child("host_network", HOST_NETWORK, many=True, labels=1),
    ),
)
HTTP = BlockDef("http", _keys(enabled="bool", address="string", networks="strings"))
TELEMETRY = BlockDef(
    "telemetry", _keys(prometheus_metrics="bool", address="string", publish_allocation_metrics="bool")
)
PLUGIN = BlockDef("plugin", (), (Child("config", None),))
AGENT = BlockDef(
    "configuration",
    _keys(
        data_dir="string",
        bind_addr="string",
        key_file="string",
        name="string",
        region="string",
        datacenter="string",
        log_level="string",
        log_format="string",
        log_json="bool",
        log_file="string",
        log_rotate_bytes="int",
        log_rotate_duration="duration",
        log_rotate_max_files="int",
    ),
    (
        Child("ports", PORTS),
        Child("addresses", ADDRESSES),
        Child("advertise", ADVERTISE),
        Child("server", SERVER),
        Child("client", CLIENT),
        Child("http", HTTP),
        Child("telemetry", TELEMETRY),
        Child("plugin", PLUGIN, many=True, labels=1),
    ),
)

_SECURITY = (
    "this version cannot honour it, and an agent that only seems secured is worse than none; remove it"
)

_KEYS = "all traffic between machines is encrypted with the keys of `encamp operator keygen`: name them with key_file"

_TOP = """autopilot audit consul eventlog http_api_response_headers keyring keyrings
limits log_include_location plugin_dir reporting retry_interval retry_join retry_max rpc sentinel start_join
syslog_facility ui vault enable_debug"""
_SERVER = """acl_token_gc_threshold authoritative_region client_introduction csi_plugin_gc_threshold
csi_volume_claim_gc_interval csi_volume_claim_gc_threshold data_dir default_scheduler_config
deploy_query_rate_limit enable_event_broker enabled_schedulers event_buffer_size failover_heartbeat_ttl
heartbeat_grace job_default_priority job_max_count job_max_priority job_max_source_size job_tracked_versions
license_path max_heartbeats_per_second min_heartbeat_ttl non_voting_server oidc_issuer plan_apply_pipeline
plan_rejection_tracker protocol_version raft_boltdb raft_logstore raft_multiplier raft_protocol
raft_snapshot_interval raft_snapshot_threshold raft_trailing_logs redundancy_zone rejoin_after_leave
retry_interval retry_max root_key_gc_interval root_key_gc_threshold root_key_rotation_threshold
search start_join start_timeout upgrade_version"""
_CLIENT = """alloc_mounts_dir bind_wildcard_default_host_network cgroup_parent
client_max_port client_min_port common_plugin_dir cpu_disable_dmidecode default_ineligible
disable_remote_exec disk_free_mb drain_on_shutdown fingerprint gc_volumes_on_node_gc
network_speed no_host_uuid node_max_allocs nomad_service_discovery
options preferred_address_family reservable_cores server_join template users"""

_TELEMETRY = """circonus_api_app circonus_api_token circonus_api_url circonus_broker_id circonus_broker_select_tag
circonus_check_display_name circonus_check_force_metric_activation circonus_check_id circonus_check_instance_id
circonus_check_search_tag circonus_check_submission_url circonus_check_tags circonus_submission_interval
datadog_address datadog_tags disable_allocation_hook_metrics disable_dispatched_job_summary_metrics
disable_quota_utilization_metrics disable_rpc_rate_metrics_labels filter_default include_alloc_metadata_in_metrics
in_memory_collection_interval in_memory_retention_period prefix_filter statsd_address statsite_address use_node_name
allowed_metadata_keys_in_metrics"""

SUPPORT = Support(
    unsupported={
        **{("configuration", name): () for name in _TOP.split()},
        **{("server", name): () for name in _SERVER.split()},
        **{("server_join", name): () for name in ("retry_interval", "retry_max", "start_join")},
        **{("client", name): () for name in _CLIENT.split()},
        # these values ask for what the agent does anyway
        ("configuration", "disable_update_check"): (True,),
        ("configuration", "disable_anonymous_signature"): (True,),
        ("configuration", "enable_syslog"): (False,),
        ("configuration", "log_include_location"): (False,),
        ("configuration", "enable_debug"): (False,),
        ("configuration", "leave_on_interrupt"): (True,),
        ("configuration", "leave_on_terminate"): (True,),
        ("client", "network_speed"): (0,),
        ("client", "default_ineligible"): (False,),
        ("client", "disable_remote_exec"): (False,),
        ("artifact", "disable_filesystem_isolation"): (False,),
        ("artifact", "disable_artifact_inspection"): (False,),
        ("artifact", "filesystem_isolation_extra_paths"): ([],),
        ("artifact", "set_environment_variables"): ("",),
        ("plugin", "args"): (),
        # values are read whenever somebody asks for them, and the node's own are always among them
        ("telemetry", "publish_node_metrics"): (True,),
        ("telemetry", "disable_hostname"): (True,),
        **{("telemetry", name): () for name in _TELEMETRY.split()},
    },
    values={},
    ignored={
        ("telemetry", "collection_interval"): "values are read at the moment when somebody asks for them",
        **{
            ("artifact", f"{name}_timeout"): "http_read_timeout is for these as well"
            for name in ("s3", "gcs")
        },
        ("artifact", "hg_timeout"): "there are no artifacts of Mercurial",
    },
    refused={
        ("configuration", "tls"): _KEYS,
        ("configuration", "acl"): _SECURITY,
        ("server", "encrypt"): _KEYS,
    },
    message="{what} is not supported by this version of encamp; see `encamp help agent-configuration`",
)
