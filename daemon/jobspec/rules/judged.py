"""Every field of a job, judged for restricted namespaces. Pure.

Theory: a field is free, or limited by a rule in restricted.py. A job that sets any other field is refused. So a new
feature is closed to restricted namespaces until somebody has asked whether it can reach the node's loopback interface,
or a port, a name, a file or the capacity of somebody else.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any

import msgspec

# fmt: off
#: struct -> the fields in which every value is allowed. The fields of an inner struct are judged on their own.
FREE = {
    "Job": """id name namespace region type all_at_once datacenters node_pool constraints affinities spreads task_groups
        update periodic parameterized_job meta ui multiregion payload dispatched parent_id dispatch_idempotency_token
        max_running depends_on colocate stop stable version version_tag reverts_to status status_description
        status_time_ns submit_time_ns submitted_by commit denied_host_volumes restricted create_index modify_index
        job_modify_index""",
    "JobUI": "description links",
    "JobLink": "label url",
    "VersionTag": "name description tagged_time_ns",
    "Multiregion": "strategy regions",
    "MultiregionStrategy": "max_parallel on_failure",
    "MultiregionRegion": "name count datacenters node_pool meta",
    "PeriodicConfig": "enabled specs prohibit_overlap time_zone missed",
    "ParameterizedConfig": "payload meta_required meta_optional",
    "Dependency": "job group condition timeout_ns",
    "Constraint": "l_target r_target operand",
    "Affinity": "l_target r_target operand weight",
    "Spread": "attribute weight spread_target",
    "SpreadTarget": "value percent",
    "TaskGroup": """name count tasks constraints affinities spreads networks volumes restart_policy reschedule_policy
        update migrate ephemeral_disk disconnect meta shutdown_delay_ns max_run_duration_ns scaling max_running services
        depends_on once""",
    "RestartPolicy": "attempts interval_ns delay_ns mode render_templates",
    "ReschedulePolicy": "attempts interval_ns delay_ns delay_function max_delay_ns unlimited",
    "UpdateStrategy": """stagger_ns max_parallel health_check min_healthy_time_ns healthy_deadline_ns
        progress_deadline_ns auto_revert auto_promote canary""",
    "MigrateStrategy": "max_parallel health_check min_healthy_time_ns healthy_deadline_ns",
    "EphemeralDisk": "size_mb sticky migrate",
    "DisconnectStrategy": "lost_after_ns stop_on_client_after_ns replace reconcile",
    "ScalingPolicy": "min max enabled policy",
    "TaskScaling": "type min max enabled policy",
    "Network": "hostname dns dynamic_ports mbits cni aliases",
    "DNSConfig": "servers searches options",
    "CNIConfig": "args",
    "Port": "label value to host_network ignore_collision loopback",
    "VolumeRequest": "name type read_only sticky per_alloc access_mode attachment_mode mount_options",
    "MountOptions": "mount_flags fs_type",
    "VolumeMount": "volume destination read_only populate",
    "Task": """name env meta resources constraints affinities volume_mounts restart_policy log_config lifecycle leader
        kill_timeout_ns kill_signal shutdown_delay_ns dispatch_payload port_labels services templates secrets actions
        identities artifacts scaling_policies vault""",
    "Resources": "cpu cores memory_mb secrets_mb",
    "LogRotation": "max_files max_file_size_mb disabled rate_limit_bytes quote",
    "Lifecycle": "hook sidecar",
    "DispatchPayload": "file",
    "Artifact": "destination mode options headers chown",
    "Template": """data source destination change_mode change_signal change_script env perms rolling splay_ns wait
        left_delimiter right_delimiter once error_on_missing_key""",
    "ChangeScript": "command args timeout_ns fail_on_error run_on_first_render",
    "TemplateWait": "min_ns max_ns",
    "Secret": "name provider path config",
    "SecretConfig": "namespace engine",
    "Action": "name command args",
    "Identity": "name aud env file filepath ttl_ns change_mode change_signal",
    "Vault": "role policies namespace cluster env disable_file change_mode change_signal allow_token_expiration",
    "Service": "provider nomad_only tags canary_tags meta canary_meta address_mode checks connect",
    "Check": """name type address_mode path protocol method header body interval_ns timeout_ns tls_skip_verify on_update
        success_before_passing failures_before_critical check_restart tls_server_name command args task_name
        grpc_service grpc_use_tls expose from_image""",
    "CheckRestart": "limit grace_ns ignore_warnings",
    # a sidecar listens and connects inside its allocation, and reaches other allocations only by mutual TLS
    "Connect": "sidecar_service gateway",
    "SidecarService": "port tags meta proxy",
    "SidecarProxy": "local_service_address local_service_port upstreams expose",
    "Upstream": "destination_name destination_namespace datacenter local_bind_address local_bind_port",
    "Expose": "paths",
    "ExposedPath": "path protocol local_path_port listener_port",
    "IngressGateway": "listeners",
    "IngressListener": "port protocol services",
    "GatewayService": "name",
}
#: struct -> the fields in which only some values are allowed; daemon/server/places.py checks those that need the state.
LIMITED = {
    "Job": "priority",
    "Network": "mode reserved_ports",
    "VolumeRequest": "source",
    "VolumeMount": "propagation_mode",
    "Task": "driver user config",
    "Resources": "memory_max_mb",
    "Artifact": "source insecure",
    "Template": "uid gid",
    "Service": "name port_label address",
    "Check": "port_label",
    "Gateway": "ingress",
}
#: struct -> the fields that a rule refuses, with all that is inside them.
REFUSED = {
    "Task": "csi_plugin_config",
    "Resources": "devices",
    "Gateway": "terminating",
}
# fmt: on


def unjudged(value: Any) -> Iterator[str]:
    """The fields that a job or a part of it sets, and that no table above has."""
    if isinstance(value, msgspec.Struct):
        allowed, unknown = _fields_of(type(value))
        yield from (name for name, default in unknown if getattr(value, name) != default)
        for name in allowed:
            if isinstance(inner := getattr(value, name), msgspec.Struct | tuple | dict):
                yield from unjudged(inner)
    elif isinstance(value, tuple | dict):
        for each in value.values() if isinstance(value, dict) else value:
            yield from unjudged(each)


@cache
def _fields_of(kind: type) -> tuple[list[str], list[tuple[str, Any]]]:
    """The fields that are free or limited, and the unjudged ones with their defaults."""
    free, limited, refused = (table.get(kind.__name__, "").split() for table in (FREE, LIMITED, REFUSED))
    return free + limited, [
        (each.name, each.default if each.default_factory is msgspec.NODEFAULT else each.default_factory())
        for each in msgspec.structs.fields(kind)
        if each.name not in (*free, *limited, *refused)
    ]
