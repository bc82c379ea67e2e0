"""Writes the job file of a project: a group with one docker task for each service."""

from __future__ import annotations

import math
import re
from pathlib import Path
from typing import Any

from daemon.compose import differences
from daemon.compose.keys import REFUSED
from daemon.compose.network import Network
from daemon.compose.project import Project
from daemon.compose.service import Service
from daemon.compose.storage import Needs, Storage
from daemon.compose.writer import Writer
from daemon.jobspec.diagnostics import Diagnostic, nearest
from daemon.model.base import NS_PER_S
from plugins.durations import format_duration

_CONDITIONS = {
    "service_started": "started",
    "service_healthy": "healthy",
    "service_completed_successfully": "complete",
}
#: key of a service -> the key of the driver that takes the same value.
_SAME = {
    **{key: key for key in "cap_add cap_drop security_opt init tty privileged runtime shm_size".split()},  # noqa: SIM905
    **{key: key for key in ("group_add", "oom_score_adj", "userns_mode")},
    **{key: f"{key}_mode" for key in ("pid", "ipc", "uts")},
    "working_dir": "work_dir",
    "stdin_open": "interactive",
    "read_only": "readonly_rootfs",
    "cpuset": "cpuset_cpus",
    "cgroup": "cgroupns",
}
#: what a container without limits reserves.
_MEMORY_MB = 64
#: what one of `cpus` reserves.
_CPU_MHZ = 1000


def convert(project: Project, found: list[Diagnostic]) -> tuple[Writer, Needs]:
    """The job file, and what it needs. Raises: DiagnosticError."""
    services = [Service(project, name, found) for name in project.section("services")]
    settings = project.whole.plain().get("x-encamp", {})
    spread = settings.pop("spread", False)
    out, needs = Writer(project.whole.range), Needs()
    found += differences.of_project(project)
    out.line(f"# Converted from {Path(project.whole.range.source.name).name!a}.")
    with out.block("job", project.name):
        out.set(project.whole.keys.get("x-encamp"), **settings)
        if not spread:
            out.comment("On one node, the groups reach each other by their aliases, at any port.")
            out.set(colocate=True)
        with out.block("update"):
            out.set(min_healthy_time="2s")
        for service in services:
            with out.block("group", service.name, service.place):
                _group(out, service, services, needs, spread)
    return out, needs


def _group(out: Writer, service: Service, services: list[Service], needs: Needs, spread: bool) -> None:
    _check(service)
    count = service.get("deploy.replicas", service.get("scale", 1))
    awaited = (each.get("depends_on", {}).get(service.name) or {} for each in services)
    once = service.get("x-encamp.once") or any(
        _CONDITIONS.get(each.get("condition", "")) == "complete" for each in awaited
    )
    differences.check_service(service, once=once)
    out.set(service.at("deploy.replicas"), count=count if count != 1 else None)
    if once:
        out.comment("It runs to completion, and again when it changes.")
        out.set(once=True)
    _dependencies(out, service)
    if arch := [*service.get("platform", "").split("/"), ""][1]:
        with out.block("constraint", place=service.at("platform")):
            out.line('attribute = "${attr.cpu.arch}"')
            out.set(value={"x86_64": "amd64", "aarch64": "arm64"}.get(arch, arch))
    network, storage = Network(service, count=count, spread=spread), Storage(service, needs)
    links = (link.partition(":") for each in services for link in each.get("links", []))
    network.write(
        out, [alias for name, _, alias in links if name == service.name], has_names=not (once and spread)
    )
    storage.read()
    for label, source in storage.volumes.items():
        with out.block("volume", label, service.at("volumes")):
            out.set(type="host", source=source)
    _restart(out, service, once=once)
    if not once:
        _service(out, service, network)
    with out.block("task", service.name):
        out.set(driver="docker")
        _task(out, service, storage, network.mode)


def _check(service: Service) -> None:
    for key in service.value.data:
        if key in REFUSED:
            service.error(key, f"{key} is not supported", REFUSED[key])
    if service.get("deploy.mode", "replicated") != "replicated":
        service.error(
            "deploy.mode",
            "only the mode replicated is supported",
            'convert the file, and move the group into a job of the type "system"',
        )
    if not service.get("image"):
        service.error(
            "build",
            f'the service "{service.name}" has no image',
            "build and push the image first, and name it with `image:`",
        )
    elif service.get("build") is not None:
        service.warn("build", "the image is not built: nodes pull it")


def _dependencies(out: Writer, service: Service) -> None:
    known = service.project.section("services")
    linked = dict.fromkeys(each.partition(":")[0] for each in service.get("links", []))
    for name, wanted in (linked | service.get("depends_on", {})).items():
        where, condition = f"depends_on.{name}", (wanted or {}).get("condition", "service_started")
        if condition not in _CONDITIONS:
            service.error(where, f'there is no condition "{condition}"', nearest(condition, _CONDITIONS))
        elif name in known:
            with out.block("depends_on", place=service.at(where)):
                out.set(group=name, condition=_CONDITIONS[condition])
        elif (wanted or {}).get("required", True):
            service.error(
                where, f'there is no service "{name}", or its profile is not enabled', nearest(name, known)
            )


def _restart(out: Writer, service: Service, *, once: bool) -> None:
    """A service that says nothing gets the defaults of a job, which keep it running."""
    policy = service.get("deploy.restart_policy", {})
    word, _, limit = service.get(
        "restart", policy.get("condition", "any" if policy else "no" if once else "")
    ).partition(":")
    attempts = int(limit) if re.fullmatch(r"[0-9]{1,9}", limit) else policy.get("max_attempts")
    if word in ("no", "none", "false"):
        attempts = 0
    elif word not in ("always", "unless-stopped", "on-failure", "any"):
        if word:
            service.error(
                "restart",
                f'there is no restart policy "{word}"',
                "use no, always, on-failure or unless-stopped",
            )
        return
    with out.block("restart", place=service.at("restart")):
        delay_ns = policy.get("delay") or NS_PER_S
        if attempts is None:
            out.set(
                mode="delay",
                attempts=10,
                delay=format_duration(delay_ns),
                interval=format_duration(30 * delay_ns),
            )
        else:
            out.set(mode="fail", attempts=attempts, delay=format_duration(delay_ns) if attempts else None)
    if attempts is not None:
        with out.block("reschedule", place=service.at("restart")):
            out.set(attempts=0, unlimited=False)


def _service(out: Writer, service: Service, network: Network) -> None:
    check = service.get("healthcheck", {})
    kind, *words = check.get("test") or [""]
    if kind not in ("", "NONE", "CMD", "CMD-SHELL") or (kind.startswith("CMD") and not words):
        service.error("healthcheck.test", "expected NONE, or CMD or CMD-SHELL and a command")
        return
    if check.get("start_period", 0) > 180 * NS_PER_S:
        with out.block("update", place=service.at("healthcheck.start_period")):
            limit_ns = check["start_period"] + 120 * NS_PER_S
            out.set(
                healthy_deadline=format_duration(limit_ns), progress_deadline=format_duration(2 * limit_ns)
            )
    with out.block("service"):
        out.set(name=re.sub(r"[^A-Za-z0-9]+", "-", service.name)[:63].strip("-"), port=network.port)
        out.set(service.at("labels"), tags=network.tags or None)
        if kind == "NONE" or check.get("disable"):
            return
        with out.block("check", place=service.at("healthcheck")):
            out.set(name="health", type="script")
            if not kind:
                out.set(from_image=True, interval="4s", timeout="10s")
                return
            command, *args = words if kind == "CMD" else ["/bin/sh", "-c", " ".join(words)]
            times = {
                key: format_duration(max(check.get(key) or 30 * NS_PER_S, NS_PER_S))
                for key in ("interval", "timeout")
            }
            out.set(
                command=command, args=args or None, **times, failures_before_critical=check.get("retries", 3)
            )


def _task(out: Writer, service: Service, storage: Storage, network_mode: str) -> None:
    out.set(service.at("user"), user=service.get("user"))
    signal = service.get("stop_signal", "").upper()
    out.set(
        service.at("stop_signal"),
        kill_signal=(signal if signal.startswith("SIG") else f"SIG{signal}") if signal else None,
    )
    out.set(
        service.at("stop_grace_period"),
        kill_timeout=format_duration(service.get("stop_grace_period", 10 * NS_PER_S)),
    )
    with out.block("config"):
        for key, values in _config(service, storage, network_mode):
            out.set(service.at(key), **{name: each for name, each in values.items() if each})
        labels = {
            key: each or ""
            for key, each in service.get("labels", {}).items()
            if not key.startswith("traefik.")
        }
        out.mapping("labels", labels, service.at("labels"))
        out.mapping("sysctl", service.get("sysctls", {}), service.at("sysctls"))
        out.mapping("storage_opt", service.get("storage_opt", {}), service.at("storage_opt"))
        limits = {
            name: f"{each.get('soft')}:{each.get('hard')}"
            for name, each in service.get("ulimits", {}).items()
        }
        out.mapping("ulimit", limits, service.at("ulimits"))
        logging = {"type": service.get("logging.driver"), "config": service.get("logging.options")}
        out.mapping("logging", {key: each for key, each in logging.items() if each}, service.at("logging"))
        if service.get("healthcheck.test") or service.get("healthcheck.disable"):
            out.mapping("healthchecks", {"disable": True})
        for device in service.listed("devices"):
            plain = device.plain()
            with out.block("devices", place=device.range):
                out.set(
                    host_path=plain.get("source"),
                    container_path=plain.get("target"),
                    cgroup_permissions=plain.get("permissions"),
                )
        storage.write(out, "mount")
    out.mapping("env", service.get("environment", {}), service.at("environment"))
    _resources(out, service)
    storage.write(out, "volume_mount", "template")


def _config(service: Service, storage: Storage, network_mode: str) -> list[tuple[str, dict[str, Any]]]:
    """The attributes of the driver's block, each with the key that it comes from."""
    entrypoint = service.get("entrypoint")
    return [
        ("image", {"image": service.get("image") or "none"}),
        ("pull_policy", {"force_pull": service.get("pull_policy") == "always"}),
        # the engine clears the image's entry point only for one empty word
        ("entrypoint", {"entrypoint": [""] if entrypoint == [] else entrypoint}),
        ("command", {"args": service.get("command")}),
        ("network_mode", {"network_mode": network_mode if network_mode == "host" else ""}),
        (
            "extra_hosts",
            {"extra_hosts": [each.replace("=", ":", 1) for each in service.get("extra_hosts", [])]},
        ),
        (
            "pids_limit",
            {"pids_limit": max(0, service.get("pids_limit", service.get("deploy.resources.limits.pids", 0)))},
        ),
        ("volumes", {"volumes": storage.host_paths}),
        *((key, {name: service.get(key)}) for key, name in _SAME.items()),
    ]


def _resources(out: Writer, service: Service) -> None:
    limits, reserved = (service.get(f"deploy.resources.{key}", {}) for key in ("limits", "reservations"))
    most_mb = math.ceil(limits.get("memory", service.get("mem_limit", 0)) / 2**20)
    least_mb = math.ceil(reserved.get("memory", service.get("mem_reservation", 0)) / 2**20)
    cpus = reserved.get("cpus") or limits.get("cpus") or service.get("cpus")
    with out.block("resources", place=service.at("deploy.resources")):
        if cpus:
            out.comment(f"A share of the processors, not a limit: {_CPU_MHZ} MHz for each of `cpus`.")
            out.set(cpu=math.ceil(cpus * _CPU_MHZ))
        if not most_mb:
            out.comment("It reserves a little, and may use all free memory of the node.")
        memory_mb = max(10, least_mb or min(_MEMORY_MB, most_mb or _MEMORY_MB))
        out.set(memory=memory_mb, memory_max=max(10, most_mb) if most_mb else -1)
        for gpu in (*reserved.get("devices", []), *service.get("gpus", [])):
            count = gpu.get("count", "")
            if not count.isdecimal():
                service.warn(
                    "gpus" if service.get("gpus") else "deploy.resources",
                    "the service gets one GPU",
                    "set count",
                )
            with out.block("device", f"{gpu['driver']}/gpu" if gpu.get("driver") else "gpu"):
                out.set(count=int(count[:6]) if count.isdecimal() else 1)
