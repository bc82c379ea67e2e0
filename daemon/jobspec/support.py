"""Blocks and keys that are known but not supported yet: one table for the readers, messages, docs and tests.

Theory: encamp never silently ignores what a user writes. An entry here makes a known block or key an error at its
position. Some values are accepted, because they request exactly what happens anyway. `IGNORED` has keys that Nomad
ignores too; they cause a warning. When a later version supports a feature, remove its entry.

docs/reference/unsupported.md is generated from these tables.
"""

from typing import Any

from msgspec import Struct

MESSAGE = "{what} is not supported by this version of encamp; see `encamp help compatibility`"

_UPSTREAM_KEYS = "destination_peer destination_partition local_bind_socket_path local_bind_socket_mode"
_ENVOY = "it configures Envoy, and the node's own proxy does that work"
#: (block, key or inner block) -> values that are accepted.
UNSUPPORTED: dict[tuple[str, str], tuple[Any, ...]] = {
    ("job", "consul_token"): ("",),
    ("job", "vault_token"): ("",),
    ("job", "consul_namespace"): ("",),
    ("job", "vault_namespace"): ("",),
    # only in the HTTP API's JSON
    ("job", "payload"): (),
    ("job", "dispatched"): (),
    ("job", "parent_id"): (),
    ("job", "dispatch_idempotency_token"): (),
    ("group", "prevent_reschedule_on_lost"): (False,),
    ("identity", "service_name"): ("",),
    ("identity", "extra_claims"): (),
    ("secret", "env"): (),
    ("task", "schedule"): (),
    ("task", "kind"): ("",),
    ("periodic", "spec_type"): ("cron",),
    ("scaling", "type"): ("horizontal",),
    ("network", "device"): ("",),
    ("network", "cidr"): ("",),
    ("network", "ip"): ("",),
    ("task network", "device"): ("",),
    ("task network", "cidr"): ("",),
    ("task network", "ip"): ("",),
    ("resources", "secrets"): (0,),
    ("resources", "numa"): (),
    ("logs", "enabled"): (True,),
    ("connect", "native"): (False,),
    ("proxy", "transparent_proxy"): (),
    ("gateway", "mesh"): (),
    ("ingress", "tls"): (),
    **{("upstreams", key): ("",) for key in _UPSTREAM_KEYS.split()},
    ("upstreams", "destination_type"): ("", "service"),
    **{("gateway service", key): ("",) for key in ("ca_file", "cert_file", "key_file", "sni")},
    **{("gateway service", key): () for key in ("tls", "request_headers", "response_headers")},
    ("gateway service", "hosts"): ([],),
    ("service", "cluster"): ("", "default"),
    ("service", "kind"): ("",),
    ("check", "advertise"): ("",),
}

#: (block, key) -> why it has no effect, as in Nomad. It causes a warning.
IGNORED: dict[tuple[str, str], str] = {
    ("network", "mbits"): "bandwidth is not scheduled",
    ("task network", "mbits"): "bandwidth is not scheduled",
    ("task network", "mode"): "the mode belongs to the group's network block",
    ("resources", "disk"): "disk space belongs to the group: ephemeral_disk { size = ... }",
    ("resources", "iops"): "disk operations are not scheduled",
    ("update", "stagger"): "max_parallel and min_healthy_time control the speed of a deployment",
    ("service", "enable_tag_override"): "only the job file sets tags",
    ("service", "tagged_addresses"): "tagged addresses are a Consul feature",
    ("connect", "sidecar_task"): f"{_ENVOY}, with no resources of the job",
    ("proxy", "config"): _ENVOY,
    ("upstreams", "config"): _ENVOY,
    ("gateway", "proxy"): _ENVOY,
    **{
        ("gateway service", f"max_{key}"): _ENVOY
        for key in ("connections", "pending_requests", "concurrent_requests")
    },
    ("upstreams", "mesh_gateway"): "proxies connect to each other directly",
    ("sidecar_service", "disable_default_tcp_check"): "a sidecar has the checks of its service, and no other",
    ("service", "weights"): "service weights are a Consul feature",
    ("check", "initial_status"): "a check is pending until it has run",
    ("check", "failures_before_warning"): "a check warns only when its script exits with 1",
    ("check", "notes"): "check notes are not stored; use a comment instead",
    ("template", "vault_grace"): "a lease is replaced shortly before its end",
    ("consul", "namespace"): "a service is in the namespace of its job",
    ("consul", "cluster"): "a region has one service catalog",
    ("consul", "partition"): "a region has one service catalog",
    ("service", "identity"): "a service needs no token to be registered",
}
#: ignored keys that cause no warning with this value.
SILENT: dict[tuple[str, str], Any] = {
    ("consul", key): "default" for key in ("namespace", "cluster", "partition")
}

#: (block, key or inner block) -> what to write instead.
REFUSED: dict[tuple[str, str], str] = {
    ("constraint", "set_contains_any"): 'write operator = "set_contains_any" and value = "a,b"',
    ("constraint", "set_contains_all"): 'write operator = "set_contains_all" and value = "a,b"',
    ("constraint", "is_set"): 'write operator = "is_set"',
    ("constraint", "is_not_set"): 'write operator = "is_not_set"',
}


class Support(Struct, frozen=True):
    """The tables for one kind of file, in the form that the reader uses."""

    unsupported: dict[tuple[str, str], tuple[Any, ...]] = {}
    ignored: dict[tuple[str, str], str] = {}
    refused: dict[tuple[str, str], str] = {}
    message: str = MESSAGE
    #: ignored key -> the value that asks for what happens anyway, and causes no warning.
    silent: dict[tuple[str, str], Any] = {}

    def names(self, block: str) -> list[str]:
        """The keys of a block that are known but not supported."""
        tables = (self.unsupported, self.ignored, self.refused)
        return [key for table in tables for (owner, key) in table if owner == block]


JOB = Support(UNSUPPORTED, IGNORED, REFUSED, silent=SILENT)
