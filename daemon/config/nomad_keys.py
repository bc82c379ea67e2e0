"""The keys of Nomad's agent configuration that encamp does not act on. Pure.

Theory: a key that tunes Nomad's internals, or connects it to another product, causes a warning. A key that protects
something is an error that says what to write instead. So is a key that would change where data is or what jobs get.
"""

from typing import Any

from daemon.jobspec.support import Support

_KEYS = (
    "all traffic between machines is encrypted with the keys from `encamp operator keygen`: set "
    "key_file to their path"
)
_RETRY_JOIN = "write server { retry_join = [...] }, with the RPC addresses of other servers"

#: why they have no effect -> keys, as `block.key`; a key without a block is at the top level.
_IGNORED = {
    "tasks log in to Vault with their own identities": """vault.token vault.allow_unauthenticated vault.task_token_ttl
        vault.connection_retry_interval default_identity.name default_identity.filepath default_identity.change_mode
        default_identity.change_signal""",
    "the web UI has no such setting": "ui.consul ui.vault ui.label ui.show_cli_hints",
    "the web UI's content security policy is fixed, and allows nothing from other hosts": (
        "ui.content_security_policy"
    ),
    "`encamp operator autopilot set-config` changes these settings": "autopilot",
    "`encamp operator scheduler set-config` changes these settings": "server.default_scheduler_config",
    "the limits for connections are fixed": "limits rpc",
    "encamp never contacts its makers": "disable_update_check disable_anonymous_signature reporting",
    "encamp needs no license": "server.license_path",
    "plugins are Python packages; `encamp plugin list` lists them": "plugin_dir client.common_plugin_dir",
    "the log goes to standard error, and to log_file": "enable_syslog syslog_facility eventlog log_include_location",
    "`encamp operator debug` works without it": "enable_debug",
    "SIGINT and SIGTERM always stop the agent in order, and a server stays a member": """leave_on_interrupt
        leave_on_terminate server.rejoin_after_leave""",
    "the agent tries until it has joined": """retry_interval retry_max server.retry_interval server.retry_max
        server_join.retry_interval server_join.retry_max""",
    "it tunes Nomad's Raft": """server.protocol_version server.raft_boltdb server.raft_logstore server.raft_multiplier
        server.raft_protocol server.raft_snapshot_interval server.raft_snapshot_threshold server.raft_trailing_logs
        server.redundancy_zone server.upgrade_version server.start_timeout""",
    "the intervals of heartbeats follow the size of the cluster": "server.max_heartbeats_per_second",
    "it tunes Nomad's servers": """server.deploy_query_rate_limit server.enable_event_broker server.enabled_schedulers
        server.event_buffer_size server.job_max_source_size server.job_tracked_versions server.plan_apply_pipeline
        server.plan_rejection_tracker server.root_key_gc_interval server.root_key_gc_threshold server.search""",
    "CSI claims need no garbage collection": """server.csi_plugin_gc_threshold server.csi_volume_claim_gc_interval
        server.csi_volume_claim_gc_threshold""",
    "it tunes Nomad's clients": """client.alloc_mounts_dir
        client.client_max_port client.client_min_port client.cpu_disable_dmidecode client.disk_free_mb
        client.fingerprint client.gc_volumes_on_node_gc client.no_host_uuid""",
    "bandwidth is not scheduled": "client.network_speed",
    "the servers push changes to templates": """template.block_query_wait template.consul_retry template.max_stale
        template.nomad_retry""",
    "the timing of requests to Vault is fixed": "template.vault_retry template.vault_default_lease_duration",
    "the `wait` block of a template controls how often it is rendered": "template.wait template.wait_bounds",
    "metrics are collected on each request": """telemetry.collection_interval telemetry.in_memory_collection_interval
        telemetry.in_memory_retention_period""",
    "the metrics and their labels are fixed": """telemetry.allowed_metadata_keys_in_metrics
        telemetry.disable_allocation_hook_metrics telemetry.disable_dispatched_job_summary_metrics
        telemetry.disable_hostname telemetry.disable_quota_utilization_metrics telemetry.disable_rpc_rate_metrics_labels
        telemetry.filter_default telemetry.include_alloc_metadata_in_metrics telemetry.prefix_filter
        telemetry.publish_node_metrics telemetry.use_node_name""",
    "metrics are not pushed; set prometheus_metrics, and fetch /v1/metrics": " ".join(
        f"telemetry.{key}"
        for key in [
            "circonus_api_app",
            "circonus_api_token",
            "circonus_api_url",
            "circonus_broker_id",
            "circonus_broker_select_tag",
            "circonus_check_display_name",
            "circonus_check_force_metric_activation",
            "circonus_check_id",
            "circonus_check_instance_id",
            "circonus_check_search_tag",
            "circonus_check_submission_url",
            "circonus_check_tags",
            "circonus_submission_interval",
            "datadog_address",
            "datadog_tags",
            "statsd_address",
            "statsite_address",
        ]
    ),
    "http_read_timeout applies to these downloads too": "artifact.s3_timeout artifact.gcs_timeout",
    "Mercurial sources are not supported": "artifact.hg_timeout",
    "it concerns only `tls { rpc }`": "tls.verify_server_hostname tls.rpc_upgrade_mode",
    "the agent's order of cipher suites always counts": "tls.tls_prefer_server_cipher_suites",
    "changes take effect at once": "acl.token_ttl acl.policy_ttl acl.role_ttl",
    "regions trust each other by the cluster key": "acl.replication_token",
}
#: values that ask for what the agent does anyway.
_SILENT: dict[str, Any] = {
    **dict.fromkeys(("disable_update_check", "disable_anonymous_signature"), True),
    **dict.fromkeys(("leave_on_interrupt", "leave_on_terminate"), True),
    **dict.fromkeys(("enable_syslog", "log_include_location", "enable_debug"), False),
    **dict.fromkeys(("telemetry.publish_node_metrics", "telemetry.disable_hostname"), True),
    "client.network_speed": 0,
}
#: key -> the values that are accepted.
_UNSUPPORTED: dict[str, tuple[Any, ...]] = {
    "server.data_dir": (),
    "server.job_default_priority": (50,),
    "server.job_max_count": (),
    "server.non_voting_server": (False,),
    "client.cgroup_parent": (),
    "client.default_ineligible": (False,),
    "client.nomad_service_discovery": (True,),
    "client.preferred_address_family": ("", "ipv4"),
    "client.users": (),
    "template.disable_file_sandbox": (False,),
    "template.function_denylist": (
        [],
        ["plugin"],
        ["plugin", "writeToFile"],
        ["executeTemplate", "plugin", "writeToFile"],
    ),
    "artifact.disable_filesystem_isolation": (False,),
    "artifact.disable_artifact_inspection": (False,),
    "artifact.filesystem_isolation_extra_paths": ([],),
    "artifact.set_environment_variables": ("",),
    "plugin.args": ([],),
}
#: what to write instead -> keys.
_REFUSED = {
    _KEYS: "server.encrypt",
    "the root keys are encrypted with the cluster key: set key_file to the cluster.key of `encamp operator keygen`": (
        "keyring keyrings"
    ),
    "a node joins only with the join key in its key_file; `encamp operator keygen` creates it": (
        "server.client_introduction"
    ),
    "root keys are replaced every 30 days; `encamp operator root keyring rotate` replaces them at once": (
        "server.root_key_rotation_threshold"
    ),
    "encamp enforces no Sentinel policies; limit jobs with the capabilities of a namespace, or restricted = true": (
        "sentinel"
    ),
    "run `encamp node leave` before the agent stops": "client.drain_on_shutdown",
    'list the other cores instead: reserved { cores = "0-1" }': "client.reservable_cores",
    _RETRY_JOIN: "retry_join start_join server.start_join server_join.start_join",
}


def _where(name: str) -> tuple[str, str]:
    block, _, key = name.rpartition(".")
    return block or "configuration", key


def _by_key(table: dict[str, str]) -> dict[tuple[str, str], str]:
    return {_where(name): text for text, names in table.items() for name in names.split()}


SUPPORT = Support(
    unsupported={_where(name): values for name, values in _UNSUPPORTED.items()},
    ignored=_by_key(_IGNORED),
    refused=_by_key(_REFUSED),
    silent={_where(name): value for name, value in _SILENT.items()},
    message="{what} is not supported by this version of encamp; see `encamp help agent-configuration`",
)
