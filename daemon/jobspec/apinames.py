"""The field names of the HTTP API's JSON and the matching names in job files: one table for each kind of block. Pure.

Some fields of artifacts, templates and identities have two names: Nomad's, and the one that `job inspect` prints.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct, field

from daemon.model.base import wire_name


class ApiBlock(Struct, frozen=True):
    """The fields of one kind of block, by their API name.

    `attributes`: API name -> key. `blocks`: API name -> (block, kind, field with the label; {}: the keys are labels).
    `unused`: API name -> name in `support`. Unused fields are dropped when they are empty or have their default value,
    and refused otherwise.
    """

    attributes: dict[str, str] = field(default_factory=dict)
    blocks: dict[str, tuple[str, str, str]] = field(default_factory=dict)
    unused: dict[str, str] = field(default_factory=dict)
    #: blocks that count as missing when all their fields are zero.
    may_be_zero: tuple[str, ...] = ()

    def all_keys(self) -> list[str]:
        """All known API names."""
        return [*self.attributes, *self.blocks, *self.unused]


def _inner(name: str, kind: str = "") -> tuple[str, str, str]:
    return name, kind or name, ""


def _names(keys: str) -> dict[str, str]:
    """API name -> key, for keys whose API name follows the usual rule."""
    return {wire_name(key): key for key in keys.split()}


_CHECK_RESTART = ("check_restart", "check_restart", "")


#: fields that only servers set; their values in a file are ignored.
DROPPED: dict[str, tuple[str, ...]] = {
    "job": (
        "Stop",
        "Stable",
        "Version",
        "Status",
        "StatusDescription",
        "StatusTime",
        "SubmitTime",
        "CreateIndex",
        "ModifyIndex",
        "JobModifyIndex",
        "VersionTag",
        "RevertsTo",
        "SubmittedBy",
        "Restricted",
        "Commit",
        "DeniedHostVolumes",
        "NomadTokenID",
    ),
    "service": ("Id", "Namespace"),
    "check": ("Id",),
    "scaling": ("ID", "Namespace", "Target", "CreateIndex", "ModifyIndex"),
}

#: (kind, field) -> default value of an unused field, if that is not empty or zero.
NEUTRAL: dict[tuple[str, str], Any] = {
    ("job", "ConsulNamespace"): "default",
    ("update", "Stagger"): 30_000_000_000,
    ("port", "HostNetwork"): "default",
    ("task", "Kind"): "",
    ("task", "Identity"): {"Name": "default", "Audience": ["nomadproject.io"]},
    ("periodic", "SpecType"): "cron",
    ("scaling", "Type"): "horizontal",
    ("service", "Cluster"): "default",
}

_CONSTRAINT = ("constraint", "constraint", "")
_META = ("meta", "free", "")
_SERVICE = ("service", "service", "")

BLOCKS: dict[str, ApiBlock] = {
    "service": ApiBlock(
        {
            "Name": "name",
            "PortLabel": "port",
            "Provider": "provider",
            "NomadOnly": "nomad_only",
            "Tags": "tags",
            "CanaryTags": "canary_tags",
            "Address": "address",
            "AddressMode": "address_mode",
            "OnUpdate": "on_update",
            "TaskName": "task",
        },
        {
            "Checks": ("check", "check", ""),
            "Connect": _inner("connect"),
            "CheckRestart": _CHECK_RESTART,
            "Meta": ("meta", "free", ""),
            "CanaryMeta": ("canary_meta", "free", ""),
        },
        {
            "Id": "",
            "Namespace": "",
            "EnableTagOverride": "enable_tag_override",
            "TaggedAddresses": "tagged_addresses",
            "Weights": "weights",
            "Identity": "identity",
            "Cluster": "cluster",
            "Kind": "kind",
        },
    ),
    "check": ApiBlock(
        {
            "Name": "name",
            "Type": "type",
            "PortLabel": "port",
            "AddressMode": "address_mode",
            "Path": "path",
            "Protocol": "protocol",
            "Method": "method",
            "Body": "body",
            "Interval": "interval",
            "Timeout": "timeout",
            "TLSSkipVerify": "tls_skip_verify",
            "OnUpdate": "on_update",
            "SuccessBeforePassing": "success_before_passing",
            "FailuresBeforeCritical": "failures_before_critical",
            "Command": "command",
            "Args": "args",
            "GRPCService": "grpc_service",
            "GRPCUseTLS": "grpc_use_tls",
            "FromImage": "from_image",
            "Expose": "expose",
            "TLSServerName": "tls_server_name",
            "TaskName": "task",
        },
        {"Header": ("header", "free", ""), "CheckRestart": _CHECK_RESTART},
        {
            "Id": "",
            "FailuresBeforeWarning": "failures_before_warning",
            "InitialStatus": "initial_status",
            "Notes": "notes",
            "Advertise": "advertise",
        },
    ),
    "multiregion": ApiBlock({}, {"Strategy": _inner("strategy"), "Regions": ("region", "region", "Name")}),
    "strategy": ApiBlock(_names("max_parallel on_failure")),
    "region": ApiBlock(_names("count datacenters node_pool"), {"Meta": _META}, {"Name": ""}),
    "depends_on": ApiBlock(_names("job group condition timeout")),
    "connect": ApiBlock(
        {},
        {"SidecarService": _inner("sidecar_service"), "Gateway": _inner("gateway")},
        _names("native sidecar_task"),
    ),
    "sidecar_service": ApiBlock(
        _names("port tags"),
        {"Proxy": _inner("proxy"), "Meta": _META},
        {"DisableDefaultTCPCheck": "disable_default_tcp_check"},
    ),
    "proxy": ApiBlock(
        _names("local_service_address local_service_port"),
        {"Upstreams": _inner("upstreams"), "Expose": _inner("expose"), "ExposeConfig": _inner("expose")},
        _names("config transparent_proxy"),
    ),
    "upstreams": ApiBlock(
        _names("destination_name destination_namespace datacenter local_bind_address local_bind_port"),
        {},
        _names("destination_peer destination_partition destination_type mesh_gateway config")
        | _names("local_bind_socket_path local_bind_socket_mode"),
    ),
    "expose": ApiBlock({}, {"Paths": _inner("path"), "Path": _inner("path")}),
    "path": ApiBlock(_names("path protocol local_path_port listener_port")),
    "gateway": ApiBlock(
        {}, {"Ingress": _inner("ingress"), "Terminating": _inner("terminating")}, _names("proxy mesh")
    ),
    "ingress": ApiBlock({}, {"Listeners": _inner("listener")}, _names("tls")),
    "listener": ApiBlock(_names("port protocol"), {"Services": _inner("service", "gateway service")}),
    "terminating": ApiBlock({}, {"Services": _inner("service", "gateway service")}),
    "gateway service": ApiBlock(
        _names("name"),
        {},
        _names("hosts tls request_headers response_headers cert_file key_file")
        | _names("max_connections max_pending_requests max_concurrent_requests")
        | {"CAFile": "ca_file", "SNI": "sni"},
    ),
    "check_restart": ApiBlock({"Limit": "limit", "Grace": "grace", "IgnoreWarnings": "ignore_warnings"}),
    "artifact": ApiBlock(
        {
            "GetterSource": "source",
            "RelativeDest": "destination",
            "GetterMode": "mode",
            "GetterInsecure": "insecure",
            "Chown": "chown",
            "Source": "source",
            "Destination": "destination",
            "Mode": "mode",
            "Insecure": "insecure",
        },
        {
            **dict.fromkeys(("GetterOptions", "Options"), ("options", "free", "")),
            **dict.fromkeys(("GetterHeaders", "Headers"), ("headers", "free", "")),
        },
    ),
    "template": ApiBlock(
        {
            "EmbeddedTmpl": "data",
            "SourcePath": "source",
            "DestPath": "destination",
            "ChangeMode": "change_mode",
            "ChangeSignal": "change_signal",
            "Envvars": "env",
            "Perms": "perms",
            "Uid": "uid",
            "Gid": "gid",
            "Splay": "splay",
            "LeftDelim": "left_delimiter",
            "RightDelim": "right_delimiter",
            "Once": "once",
            "Rolling": "rolling",
            "ErrMissingKey": "error_on_missing_key",
            "Data": "data",
            "Source": "source",
            "Destination": "destination",
            "Env": "env",
            "LeftDelimiter": "left_delimiter",
            "RightDelimiter": "right_delimiter",
            "ErrorOnMissingKey": "error_on_missing_key",
        },
        {"ChangeScript": ("change_script", "change_script", ""), "Wait": ("wait", "wait", "")},
        {"VaultGrace": "vault_grace"},
    ),
    "secret": ApiBlock(
        {"Provider": "provider", "Path": "path"},
        {"Config": ("config", "secret_config", "")},
        {"Env": "env", "Name": ""},
    ),
    "secret_config": ApiBlock({"Namespace": "namespace", "Engine": "engine"}),
    "vault": ApiBlock(
        {
            "Role": "role",
            "Policies": "policies",
            "Namespace": "namespace",
            "Cluster": "cluster",
            "Env": "env",
            "DisableFile": "disable_file",
            "ChangeMode": "change_mode",
            "ChangeSignal": "change_signal",
            "AllowTokenExpiration": "allow_token_expiration",
        }
    ),
    "identity": ApiBlock(
        {
            "Name": "name",
            "Audience": "aud",
            "Aud": "aud",
            "Env": "env",
            "File": "file",
            "Filepath": "filepath",
            "TTL": "ttl",
            "ChangeMode": "change_mode",
            "ChangeSignal": "change_signal",
        },
        {},
        {"ServiceName": "service_name", "ExtraClaims": "extra_claims"},
    ),
    "action": ApiBlock({"Command": "command", "Args": "args"}, {}, {"Name": ""}),
    "change_script": ApiBlock(
        {
            "Command": "command",
            "Args": "args",
            "Timeout": "timeout",
            "FailOnError": "fail_on_error",
            "RunOnFirstRender": "run_on_first_render",
        }
    ),
    "wait": ApiBlock({"Min": "min", "Max": "max"}),
    "job": ApiBlock(
        {
            "ID": "id",
            "Name": "name",
            "Namespace": "namespace",
            "Region": "region",
            "Type": "type",
            "Priority": "priority",
            "AllAtOnce": "all_at_once",
            "Colocate": "colocate",
            "Datacenters": "datacenters",
            "NodePool": "node_pool",
            "MaxRunning": "max_running",
        },
        {
            "DependsOn": _inner("depends_on"),
            "Multiregion": _inner("multiregion"),
            "Constraints": _CONSTRAINT,
            "Affinities": ("affinity", "affinity", ""),
            "Spreads": ("spread", "spread", ""),
            "TaskGroups": ("group", "group", "Name"),
            "Update": ("update", "update", ""),
            "Migrate": ("migrate", "migrate", ""),
            "Reschedule": ("reschedule", "reschedule", ""),
            "UI": ("ui", "ui", ""),
            "Periodic": ("periodic", "periodic", ""),
            "ParameterizedJob": ("parameterized", "parameterized", ""),
            "Meta": _META,
        },
        {
            "Payload": "payload",
            "Dispatched": "dispatched",
            "ParentID": "parent_id",
            "DispatchIdempotencyToken": "dispatch_idempotency_token",
            "ConsulToken": "consul_token",
            "VaultToken": "vault_token",
            "ConsulNamespace": "consul_namespace",
            "VaultNamespace": "vault_namespace",
            **dict.fromkeys(DROPPED["job"], ""),
        },
        may_be_zero=("Update", "UI"),
    ),
    "group": ApiBlock(
        {
            "Count": "count",
            "ShutdownDelay": "shutdown_delay",
            "MaxRunDuration": "max_run_duration",
            "MaxRunning": "max_running",
            "Once": "once",
            "MaxClientDisconnect": "max_client_disconnect",
            "StopAfterClientDisconnect": "stop_after_client_disconnect",
        },
        {
            "DependsOn": _inner("depends_on"),
            "Tasks": ("task", "task", "Name"),
            "Constraints": _CONSTRAINT,
            "Affinities": ("affinity", "affinity", ""),
            "Spreads": ("spread", "spread", ""),
            "Networks": ("network", "network", ""),
            "Volumes": ("volume", "volume", "{}"),
            "RestartPolicy": ("restart", "restart", ""),
            "ReschedulePolicy": ("reschedule", "reschedule", ""),
            "Update": ("update", "update", ""),
            "Scaling": ("scaling", "scaling", ""),
            "Migrate": ("migrate", "migrate", ""),
            "MigrateStrategy": ("migrate", "migrate", ""),
            "Disconnect": ("disconnect", "disconnect", ""),
            "EphemeralDisk": ("ephemeral_disk", "ephemeral_disk", ""),
            "Consul": ("consul", "consul", ""),
            "Services": _SERVICE,
            "Meta": _META,
        },
        {
            "Name": "",
            "PreventRescheduleOnLost": "prevent_reschedule_on_lost",
        },
    ),
    "task": ApiBlock(
        {
            "Driver": "driver",
            "User": "user",
            "Leader": "leader",
            "KillTimeout": "kill_timeout",
            "KillSignal": "kill_signal",
            "ShutdownDelay": "shutdown_delay",
            "PortLabels": "port_labels",
        },
        {
            "Config": ("config", "free", ""),
            "Env": ("env", "free", ""),
            "Meta": _META,
            "Resources": ("resources", "resources", ""),
            "Constraints": _CONSTRAINT,
            "Affinities": ("affinity", "affinity", ""),
            "CSIPluginConfig": ("csi_plugin", "csi_plugin", ""),
            "VolumeMounts": ("volume_mount", "volume_mount", ""),
            "RestartPolicy": ("restart", "restart", ""),
            "LogConfig": ("logs", "logs", ""),
            "Lifecycle": ("lifecycle", "lifecycle", ""),
            "DispatchPayload": ("dispatch_payload", "dispatch_payload", ""),
            "Consul": ("consul", "consul", ""),
            "Services": _SERVICE,
            "Artifacts": ("artifact", "artifact", ""),
            "Templates": ("template", "template", ""),
            "Secrets": ("secret", "secret", "Name"),
            "Actions": ("action", "action", "Name"),
            "Identity": ("identity", "identity", ""),
            "Identities": ("identity", "identity", ""),
            "Vault": ("vault", "vault", ""),
            "ScalingPolicies": ("scaling", "scaling", "Type"),
        },
        {
            "Name": "",
            "Schedule": "schedule",
            "Kind": "kind",
            "UsesConnect": "kind",
        },
    ),
    "ui": ApiBlock({"Description": "description"}, {"Links": ("link", "link", "")}),
    "consul": ApiBlock({"Cluster": "cluster", "Namespace": "namespace", "Partition": "partition"}),
    "link": ApiBlock({"Label": "label", "URL": "url"}),
    "periodic": ApiBlock(
        {
            "Enabled": "enabled",
            "Spec": "cron",
            "Specs": "crons",
            "ProhibitOverlap": "prohibit_overlap",
            "TimeZone": "time_zone",
            "Missed": "missed",
        },
        {},
        {"SpecType": "spec_type"},
    ),
    "parameterized": ApiBlock(
        {"Payload": "payload", "MetaRequired": "meta_required", "MetaOptional": "meta_optional"}
    ),
    "constraint": ApiBlock({"LTarget": "attribute", "RTarget": "value", "Operand": "operator"}),
    "affinity": ApiBlock(
        {"LTarget": "attribute", "RTarget": "value", "Operand": "operator", "Weight": "weight"}
    ),
    "spread": ApiBlock(
        {"Attribute": "attribute", "Weight": "weight"}, {"SpreadTarget": ("target", "target", "Value")}
    ),
    "target": ApiBlock({"Percent": "percent"}, {}, {"Value": ""}),
    "update": ApiBlock(
        {
            "MaxParallel": "max_parallel",
            "HealthCheck": "health_check",
            "MinHealthyTime": "min_healthy_time",
            "HealthyDeadline": "healthy_deadline",
            "ProgressDeadline": "progress_deadline",
            "AutoRevert": "auto_revert",
            "AutoPromote": "auto_promote",
            "Canary": "canary",
        },
        {},
        {"Stagger": "stagger"},
    ),
    "migrate": ApiBlock(
        {
            "MaxParallel": "max_parallel",
            "HealthCheck": "health_check",
            "MinHealthyTime": "min_healthy_time",
            "HealthyDeadline": "healthy_deadline",
        }
    ),
    "disconnect": ApiBlock(
        {
            "LostAfter": "lost_after",
            "StopOnClientAfter": "stop_on_client_after",
            "Replace": "replace",
            "Reconcile": "reconcile",
        }
    ),
    "scaling": ApiBlock(
        {"Min": "min", "Max": "max", "Enabled": "enabled"},
        {"Policy": ("policy", "free", "")},
        {"Type": "type", **dict.fromkeys(DROPPED["scaling"], "")},
    ),
    "reschedule": ApiBlock(
        {
            "Attempts": "attempts",
            "Interval": "interval",
            "Delay": "delay",
            "DelayFunction": "delay_function",
            "MaxDelay": "max_delay",
            "Unlimited": "unlimited",
        }
    ),
    "restart": ApiBlock(
        {
            "Attempts": "attempts",
            "Interval": "interval",
            "Delay": "delay",
            "Mode": "mode",
            "RenderTemplates": "render_templates",
        }
    ),
    "ephemeral_disk": ApiBlock({"SizeMB": "size", "Sticky": "sticky", "Migrate": "migrate"}),
    "network": ApiBlock(
        {"Mode": "mode", "Hostname": "hostname", "Aliases": "aliases"},
        {
            "ReservedPorts": ("port", "port", "Label"),
            "DynamicPorts": ("port", "port", "Label"),
            "DNS": ("dns", "dns", ""),
            "CNI": ("cni", "cni", ""),
        },
        {
            "MBits": "mbits",
            "Device": "device",
            "CIDR": "cidr",
            "IP": "ip",
        },
        may_be_zero=("DNS", "CNI"),
    ),
    "cni": ApiBlock({"Args": "args"}),
    "dns": ApiBlock({"Servers": "servers", "Searches": "searches", "Options": "options"}),
    "port": ApiBlock(
        {"Value": "static", "To": "to", "IgnoreCollision": "ignore_collision", "Loopback": "loopback"},
        {},
        {"Label": "", "HostNetwork": "host_network"},
    ),
    "volume": ApiBlock(
        {"Type": "type", "Source": "source", "ReadOnly": "read_only"},
        {"MountOptions": ("mount_options", "mount_options", "")},
        {
            "Name": "",
            "Sticky": "sticky",
            "PerAlloc": "per_alloc",
            "AccessMode": "access_mode",
            "AttachmentMode": "attachment_mode",
        },
        may_be_zero=("MountOptions",),
    ),
    "mount_options": ApiBlock({"MountFlags": "mount_flags", "FSType": "fs_type"}),
    "csi_plugin": ApiBlock(
        {
            "ID": "id",
            "Type": "type",
            "MountDir": "mount_dir",
            "StagePublishBaseDir": "stage_publish_base_dir",
            "HealthTimeout": "health_timeout",
        }
    ),
    "volume_mount": ApiBlock(
        {
            "Volume": "volume",
            "Destination": "destination",
            "ReadOnly": "read_only",
            "PropagationMode": "propagation_mode",
            "Populate": "populate",
        },
        {},
        {"SELinuxLabel": "selinux_label"},
    ),
    "resources": ApiBlock(
        {"CPU": "cpu", "Cores": "cores", "MemoryMB": "memory", "MemoryMaxMB": "memory_max"},
        {"Networks": ("network", "network", ""), "Devices": ("device", "device", "Name")},
        {
            "SecretsMB": "secrets",
            "NUMA": "numa",
            "IOPS": "iops",
            "DiskMB": "disk",
        },
    ),
    "device": ApiBlock(
        {"Count": "count"},
        {
            "Constraints": ("constraint", "constraint", ""),
            "Affinities": ("affinity", "affinity", ""),
        },
        {"Name": ""},
    ),
    "logs": ApiBlock(
        {
            "MaxFiles": "max_files",
            "MaxFileSizeMB": "max_file_size",
            "Disabled": "disabled",
            "RateLimitBytes": "rate_limit",
            "Quote": "quote",
        },
        {},
        {"Enabled": "enabled"},
    ),
    "lifecycle": ApiBlock({"Hook": "hook", "Sidecar": "sidecar"}),
    "dispatch_payload": ApiBlock({"File": "file"}),
}
