"""Writes the `service` blocks of a service, with its health check and its routes."""

import math
import re
import zlib
from typing import Any

from daemon.compose import traefik
from daemon.compose.lifetime import may_end
from daemon.compose.service import Service
from daemon.jobspec.writer import Writer
from daemon.model.base import NS_PER_S
from plugins.durations import format_duration


def _service_name(text: str) -> str:
    return re.sub(r"[^A-Za-z0-9]+", "-", text)[:63].strip("-")


def write_services(out: Writer, service: Service, route: traefik.Routing) -> None:
    bare = _service_name(service.name)
    whole = f"{service.project.name}-{service.name}"
    name = _service_name(whole if len(whole) <= 63 else f"{whole[:54]}-{zlib.crc32(whole.encode()):08x}")
    with out.block("service"):
        out.set(name=name, port=route.port, address_mode=route.address_mode)
        out.set(service.at("labels"), tags=route.tags or None)
        if name != bare:
            # Traefik would give a name without tags a router of its own, which has no middlewares
            out.set(alias=bare, alias_tags=[traefik.DISABLED])
        _healthcheck(out, service)
    for port, routes in _routes(service).items():
        # a service of its own, because the first one's address and port are those for other containers
        with out.block("service", place=service.at("x-encamp.route")):
            out.set(name=f"{name[:51]}-route-{port}", port=port, tags=[traefik.DISABLED])
            _healthcheck(out, service)
            for each in routes:
                with out.block("route"):
                    out.set(
                        **{
                            key: value
                            for key, value in each.items()
                            if key != "port" and not key.startswith("x-")
                        }
                    )


def _routes(service: Service) -> dict[str, list[dict[str, Any]]]:
    """By their port in the container."""
    listed = {str(each.get("target")) for each in service.get("ports", [])}
    listed |= {each.partition("/")[0] for each in service.get("expose", [])}
    found: dict[str, list[dict[str, Any]]] = {}
    for route in service.get("x-encamp.route", []):
        if not route.get("port") and len(listed) != 1:
            service.error(
                "x-encamp.route", "the route needs the container's port", "write {host: NAME, port: 8080}"
            )
            continue
        for key in ("allow", "basic_auth"):
            if key in route and not route[key]:
                advice = "give it a value, or remove it if everybody may request the route"
                service.error("x-encamp.route", f"`{key}` is empty, so it keeps no client out", advice)
        port = str(route.get("port") or min(listed))
        found.setdefault(port, []).append(route)
        if route.get("allow") or route.get("basic_auth"):
            _refuse_bypass(service, port)
    return found


def _refuse_bypass(service: Service, port: str) -> None:
    """Whoever names an address for the port has decided who may pass the route's protection."""
    for entry in service.listed("ports"):
        published = entry.plain()
        if str(published.get("target")) == port and not published.get("host_ip"):
            service.error(
                entry,
                "at this published port, clients would bypass the route's `allow` and `basic_auth`",
                f'move "{port}" to `expose`; or, if they should, begin it with 127.0.0.1: or 0.0.0.0:',
            )


def _healthcheck(out: Writer, service: Service) -> None:
    check = service.get("healthcheck", {})
    kind, *words = check.get("test") or [""]
    if kind not in ("", "NONE", "CMD", "CMD-SHELL") or (kind.startswith("CMD") and not words):
        service.error("healthcheck.test", "expected NONE, or CMD or CMD-SHELL and a command")
        return
    if kind == "NONE" or check.get("disable"):
        return
    if service.group != service.name and may_end(service):
        # the group would never become healthy after this task's end
        if check:
            service.warn(
                "healthcheck",
                "the healthcheck has no effect on a task that may end",
                "set restart: always",
            )
        return
    with out.block("check", place=service.at("healthcheck")):
        out.set(name="health", type="script")
        if not kind:
            out.set(from_image=True, interval="4s", timeout="10s")
            return
        words = service.private.words(words)
        command, *args = words if kind == "CMD" else ["/bin/sh", "-c", " ".join(words)]
        times = {
            key: format_duration(max(check.get(key) or 30 * NS_PER_S, NS_PER_S))
            for key in ("interval", "timeout")
        }
        out.set(command=command, args=args or None, **times, failures_before_critical=check.get("retries", 3))
        if check.get("start_period"):
            interval_ns = check.get("start_interval") or min(check.get("interval") or math.inf, 5 * NS_PER_S)
            out.set(start_period=format_duration(max(check["start_period"], NS_PER_S)))
            out.set(start_interval=format_duration(max(int(interval_ns), NS_PER_S)))
