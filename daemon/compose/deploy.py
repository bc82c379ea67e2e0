"""Converts where a service runs and how it is updated: `platform`, `deploy.placement`, `deploy.update_config`. Pure."""

import re
from typing import Any

from daemon.compose.service import Service
from daemon.jobspec.source import Range
from daemon.jobspec.writer import Writer
from daemon.model.base import NS_PER_S
from daemon.model.policies import START_FIRST, STOP_FIRST, UpdateStrategy
from plugins.durations import format_duration

_CONSTRAINT = re.compile(r"\s*([\w.-]+)\s*(==|!=)\s*(\S.*)", re.ASCII)
_ARCH = "attr.cpu.arch"
_TARGETS = {
    "node.hostname": "node.unique.name",
    "node.id": "node.unique.id",
    "node.platform.os": "attr.kernel.name",
    "node.platform.arch": _ARCH,
}

#: what the default `interval` and `retries` of a health check allow, and a limit for files that mean "for ever".
_DEFAULT_RETRYING_NS = 90 * NS_PER_S
_RETRYING_MAX_NS = 24 * 3600 * NS_PER_S
#: with these keys of `update_config`, the file sets the pace of an update.
_PACE_KEYS = {"parallelism", "delay", "monitor"}
#: how long a release may still fail after its deployment.
_PROBATION = "2m"


def constraint(
    out: Writer, place: Range | None, target: str, value: str, operator: str | None = None
) -> None:
    """Write one block."""
    with out.block("constraint", place=place):
        out.line(f'attribute = "${{{target}}}"')
        arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(value) if target == _ARCH else None
        out.set(operator=operator, value=arch or value)


def placement(out: Writer, service: Service) -> None:
    """Write the constraints of a service."""
    if arch := [*service.get("platform", "").split("/"), ""][1]:
        constraint(out, service.at("platform"), _ARCH, arch)
    where = "deploy.placement.constraints"
    for text in service.get(where, []):
        if (found := _CONSTRAINT.fullmatch(text)) is None:
            service.error(where, f'expected a constraint such as "node.hostname == a", found "{text}"')
        elif found[1] in _TARGETS or found[1].startswith("node.labels."):
            target = _TARGETS.get(found[1]) or "meta." + found[1].removeprefix("node.labels.")
            constraint(out, service.at(where), target, found[3].strip(), "!=" if found[2] == "!=" else None)
        else:
            advice = f"use {', '.join(_TARGETS)}, or node.labels.KEY for the node's meta"
            service.warn(where, f"the constraint on {found[1]} has no effect", advice)


def names_node(service: Service) -> bool:
    """Whether a constraint of the service leaves only one node."""
    matches = map(_CONSTRAINT.fullmatch, service.get("deploy.placement.constraints", []))
    return any(match and match[1] in ("node.hostname", "node.id") and match[2] == "==" for match in matches)


def update(out: Writer, members: list[Service], count: int, *, once: bool, obstacle: str) -> None:
    """Write the `update` block of a group, if it needs one. `obstacle`: why it cannot use start-first."""
    service, where = members[0], "deploy.update_config"
    config = service.get(where, {})
    for key, honoured in (("order", (STOP_FIRST, START_FIRST)), ("failure_action", ("pause", "rollback"))):
        if config.get(key, honoured[0]) not in honoured:
            service.warn(
                f"{where}.{key}", f"{key}: {config[key]} has no effect; the update uses {honoured[0]}"
            )
    values: dict[str, Any] = {}
    if config.get("order") == START_FIRST:
        if obstacle:
            service.warn(f"{where}.order", f"the update uses stop-first, because {obstacle}")
        else:
            values["order"] = START_FIRST
    if "parallelism" in config:
        values["max_parallel"] = config["parallelism"] or max(count, 1)
    values |= _start_order(members, config, is_start_first="order" in values)
    # a node of 0.6 would lose the containers of a group with a key that it does not know
    is_known = service.cluster.common_level >= UpdateStrategy.newer["start_while_stopping"]
    if is_known and not obstacle and config.get("order") != STOP_FIRST:
        values["start_while_stopping"] = True
        if _can_show_readiness(service) and not config.keys() & _PACE_KEYS:
            values["start_ahead"] = True
    values |= _on_failure(config.get("failure_action"))
    if watched_ns := max(config.get("delay", 0), config.get("monitor", 0)):
        values["min_healthy_time"] = format_duration(watched_ns)
    needed_ns = watched_ns + sum(_patience_ns(member) for member in members if not once)
    if needed_ns > 180 * NS_PER_S:
        limit_ns = needed_ns + 120 * NS_PER_S
        values |= {
            "healthy_deadline": format_duration(limit_ns),
            "progress_deadline": format_duration(2 * limit_ns),
        }
    values |= _timeout(service, once=once)
    out.mapping("update", values, service.at(where if config else "healthcheck"))


def _start_order(members: list[Service], config: dict[str, Any], *, is_start_first: bool) -> dict[str, bool]:
    """A routed service starts its replacement first where the servers find that safe."""
    if is_start_first:
        return {"share_data": True}
    is_routed = any(member.get("x-encamp.route") for member in members)
    return {"prefer_start_first": True} if is_routed and "order" not in config else {}


def _can_show_readiness(service: Service) -> bool:
    """Without a route or a check of its own, a container counts as ready as soon as it runs."""
    check = service.get("healthcheck", {})
    has_test = (check.get("test") or ["NONE"])[0] != "NONE" and not check.get("disable")
    return has_test or bool(service.get("x-encamp.route"))


def _on_failure(action: str | None) -> dict[str, Any]:
    """The keys that say when a release has failed, and what follows."""
    values: dict[str, Any] = {"probation": _PROBATION}
    if action in ("rollback", None):
        values["auto_revert"] = True
    if action != "rollback":
        values["protect_data"] = True
    return values


def _timeout(service: Service, *, once: bool) -> dict[str, str]:
    """The keys that fail a deployment when its migration has run for `x-encamp.timeout`."""
    where = "x-encamp.timeout"
    timeout_ns = service.get(where)
    if timeout_ns is None:
        return {}
    if not once:
        service.error(
            where,
            "timeout is for a service that runs once or has cron",
            "give its healthcheck a start_period",
        )
    elif timeout_ns < NS_PER_S:
        service.error(where, "timeout must be at least 1s", "leave it out to wait without limit")
    return {
        "min_healthy_time": "0s",
        "healthy_deadline": format_duration(timeout_ns),
        "progress_deadline": "0s",
    }


def _patience_ns(service: Service) -> int:
    """How long Docker waits for the service to become healthy, beyond the margin that every deadline has."""
    interval_ns: int = service.get("healthcheck.interval") or 30 * NS_PER_S
    retries: int = service.get("healthcheck.retries") or 3
    start_period_ns: int = service.get("healthcheck.start_period", 0)
    retrying_ns = min(interval_ns * retries, _RETRYING_MAX_NS)
    return start_period_ns + max(0, retrying_ns - _DEFAULT_RETRYING_NS)
