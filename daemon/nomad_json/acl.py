"""The shapes of tokens, policies, roles, auth methods and binding rules. Pure."""

import base64
import hashlib
from collections.abc import Iterable
from typing import Any

import msgspec

from daemon.model.base import NS_PER_S
from daemon.model.security.acl import AclRole, Link, Policy, PolicyStub, Rule, Token, TokenStub
from daemon.model.security.capabilities import IMPLIED_MARK, KINDS
from daemon.model.security.login import AuthConfig, AuthMethod, AuthMethodStub, BindingRule
from daemon.nomad_json.shapes import shape
from plugins.durations import format_duration

_TIMES = ("create_time_ns", "modify_time_ns")
_LISTS_OF_RULES = {"namespace": "Namespaces", "host_volume": "HostVolumes", "node_pool": "NodePools"}


def _add_hash(value: Any, found: dict[str, Any]) -> None:
    """Clients compare it to notice changes, so it identifies the version of an object, in lists too."""
    found["Hash"] = _hash(value.name, value.create_index, value.modify_index)


def _hash(*version: str | int) -> str:
    return base64.b64encode(hashlib.sha256(msgspec.msgpack.encode(version)).digest()).decode()


def _finish_token(token: TokenStub, found: dict[str, Any]) -> None:
    _add_hash(token, found)
    if token.roles and not token.policies:
        found["Policies"] = []
    if isinstance(token, Token):
        found["ExpirationTTL"] = ttl_text(token)


def ttl_text(token: TokenStub) -> str:
    """For how long a token was made; "" if it does not expire."""
    ttl_s = round((token.expiration_time_ns - token.create_time_ns) / NS_PER_S)
    return format_duration(ttl_s * NS_PER_S) if token.expiration_time_ns else ""


def _finish_rule(rule: BindingRule, found: dict[str, Any]) -> None:
    found["Hash"] = _hash(rule.id, rule.create_index, rule.modify_index)


def rules_json(rules: Iterable[Rule], text: str) -> dict[str, Any]:
    """The rules of a policy as an object. A shorthand such as `policy = "read"` is spelled out as capabilities."""
    named: dict[str, dict[str, dict[str, Any]]] = {key: {} for key in _LISTS_OF_RULES.values()}
    found: dict[str, Any] = {"Raw": text, "Sentinel": None, "ExtraKeysHCL": None}
    for rule in rules:
        if not KINDS[rule.kind].is_named:
            level = next((word for word in rule.words if word in ("deny", *KINDS[rule.kind].shorthands)), "")
            found[rule.kind.title()] = {
                "Policy": level,
                "Capabilities": [each for each in rule.words if each != level],
            }
            continue
        of_kind = named[_LISTS_OF_RULES.get(rule.kind, "Namespaces")]
        entry = of_kind.setdefault(rule.name, {"Name": rule.name, "Policy": "", "Capabilities": []})
        if rule.kind == "variables":
            paths = entry.setdefault("Variables", {"Paths": []})["Paths"]
            paths.append({"PathSpec": rule.path, "Capabilities": list(rule.words)})
        else:
            entry["Capabilities"] += (each for each in rule.words if not each.startswith(IMPLIED_MARK))
    return found | {key: list(each.values()) or None for key, each in named.items()}


for kind in (Token, TokenStub):
    shape(
        kind,
        times=("create_time_ns", "expiration_time_ns"),
        ignored=("Hash", "ExpirationTTL"),
        finish=_finish_token,
    )
for other in (Policy, PolicyStub, AclRole, AuthMethodStub):
    shape(other, ignored=("Hash", "RulesJSON"), finish=_add_hash)
shape(Link, omit_empty=True)
shape(AuthMethod, times=_TIMES, durations=("max_token_ttl_ns",), ignored=("Hash",), finish=_add_hash)
shape(
    AuthConfig,
    durations=("expiration_leeway_ns", "not_before_leeway_ns", "clock_skew_leeway_ns"),
    constants={"OIDCClientAssertion": None},
)
shape(BindingRule, times=_TIMES, ignored=("Hash",), finish=_finish_rule)
