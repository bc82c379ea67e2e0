"""The API names of services, templates and artifacts, which have many fields. The others are in apinames.py. Pure.

Some fields of artifacts, templates and identities have two names: Nomad's, and the one that `job inspect` prints.
"""

from __future__ import annotations

from daemon.jobspec.apiblock import ApiBlock

_CHECK_RESTART = ("check_restart", "check_restart", "")

TASK_BLOCKS: dict[str, ApiBlock] = {
    "service": ApiBlock(
        {
            "Name": "name",
            "PortLabel": "port",
            "Provider": "provider",
            "Tags": "tags",
            "CanaryTags": "canary_tags",
            "Address": "address",
            "AddressMode": "address_mode",
            "OnUpdate": "on_update",
        },
        {
            "Checks": ("check", "check", ""),
            "CheckRestart": _CHECK_RESTART,
            "Meta": ("meta", "free", ""),
            "CanaryMeta": ("canary_meta", "free", ""),
        },
        {
            "Id": "",
            "Namespace": "",
            "TaskName": "task",
            "EnableTagOverride": "enable_tag_override",
            "TaggedAddresses": "tagged_addresses",
            "Weights": "weights",
            "Connect": "connect",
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
        },
        {"Header": ("header", "free", ""), "CheckRestart": _CHECK_RESTART},
        {
            "Id": "",
            "Command": "command",
            "Args": "args",
            "Expose": "expose",
            "GRPCService": "grpc_service",
            "GRPCUseTLS": "grpc_use_tls",
            "TLSServerName": "tls_server_name",
            "FailuresBeforeWarning": "failures_before_warning",
            "InitialStatus": "initial_status",
            "TaskName": "task",
            "Notes": "notes",
            "Advertise": "advertise",
        },
    ),
    "check_restart": ApiBlock(
        {"Limit": "limit", "Grace": "grace"}, {}, {"IgnoreWarnings": "ignore_warnings"}
    ),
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
        {"Provider": "provider", "Path": "path"}, {}, {"Config": "config", "Env": "env", "Name": ""}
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
}
