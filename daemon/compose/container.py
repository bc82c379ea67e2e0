"""Writes the task of a service: the settings, environment and resources of its container."""

import math
import re
from typing import Any

from daemon.compose.build import image_of
from daemon.compose.plan import ProjectPlan
from daemon.compose.service import Service
from daemon.compose.storage import Storage
from daemon.compose.variables import Private
from daemon.jobspec.writer import Writer
from daemon.model.base import NS_PER_S
from daemon.model.job import IMAGE_REVISION, KILL_TIMEOUT_MAX_S, Task
from daemon.model.wording import some_names
from plugins.durations import format_duration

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
#: what a container reserves in a project with more than so many services.
_SMALL_MHZ, _MANY = 20, 16


def write_task(
    out: Writer, service: Service, storage: Storage, network_mode: str, routes: dict[str, str]
) -> None:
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
    if service.get("stop_grace_period", 0) > KILL_TIMEOUT_MAX_S * NS_PER_S:
        out.set(full_kill_timeout=True)
    out.set(service.at("x-encamp.fail_on_oom"), fail_on_oom=service.get("x-encamp.fail_on_oom"))
    with out.block("config"):
        for key, values in _config(service, storage, network_mode):
            out.set(
                service.at(key), **{name: service.verbatim(each) for name, each in values.items() if each}
            )
        _command(out, service)
        labels = {
            key: "" if each is None else service.private.text(each)
            for key, each in service.get("labels", {}).items()
            if not key.startswith("traefik.")
        }
        out.mapping("labels", labels | routes, service.at("labels"))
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
        else:
            given = service.get("healthcheck", {}).items()
            timings = {
                key: each if key == "retries" else format_duration(each) for key, each in given if each
            }
            out.mapping("healthchecks", timings, service.at("healthcheck"))
        for device in service.listed("devices"):
            plain = device.plain()
            with out.block("devices", place=device.range):
                out.set(
                    host_path=plain.get("source"),
                    container_path=plain.get("target"),
                    cgroup_permissions=plain.get("permissions"),
                )
        storage.write(out, "mount")
    _environment(out, service)
    if (
        before := service.cluster.running_tasks.get(service.name)
    ) is not None and IMAGE_REVISION in before.meta:
        out.mapping("meta", {IMAGE_REVISION: before.meta[IMAGE_REVISION]})
    _resources(out, service, before)
    storage.write(out, "volume_mount", "template")
    for name, command in service.get("x-encamp.actions", {}).items():
        words = service.private.words(command)
        with out.block("action", name, service.at("x-encamp.actions")):
            out.set(command=next(iter(words), ""), args=words[1:] or None)


def _check_env_file(service: Service) -> None:
    """As in Compose, `-env-file` does not replace an `env_file`. A staging copy would get production's secrets."""
    names = service.project.contradicted.get(service.name)
    if names:
        service.error(
            "environment",
            f"`env_file` would take {some_names(names)} from .env, although -env-file gives other values",
            "write `env_file: ${ENV_FILE:-.env}`, and let the other file name itself, as in ENV_FILE=staging.env",
        )


def _command(out: Writer, service: Service) -> None:
    if (entrypoint := service.get("entrypoint")) is not None:
        # the engine clears the image's entry point only for one empty word
        words = service.private.words(entrypoint, may_vanish=False) or [""]
        out.set(service.at("entrypoint"), entrypoint=words)
    out.set(service.at("command"), args=service.private.words(service.get("command", [])) or None)


def _environment(out: Writer, service: Service) -> None:
    _check_env_file(service)
    values = service.get("environment", {})
    plain = {name: text for name, text in values.items() if not isinstance(text, Private | None)}
    out.mapping("env", service.verbatim(plain), service.at("environment"))


def write_private_values(out: Writer, service: Service, plan: ProjectPlan) -> None:
    """After all else of its task, which may refer to them."""
    private, env_files = service.private, service.project.env_files[service.name]
    values = {
        name: text
        for name, text in service.get("environment", {}).items()
        if isinstance(text, Private | None)
    }
    of_files = {name for file in env_files for name in file.names}
    # the Compose file has the first claim to the name of a variable
    for name in sorted(values, key=lambda name: name in of_files):
        private.add(name, values[name])
    plan.local_values[service.name] = {name: str(text) for name, text in values.items() if text is not None}
    plan.variables_in_use.update(private.inputs)
    if private.names or env_files:
        plan.encrypted.append(private.enclosed(service.group, service.name, env_files))
    if private.names:
        out.comment("The servers keep these values encrypted. Only a run of the Compose file sends them.")
        out.set(service.at("environment"), encrypted_env=private.names)
    if private.recipes:
        out.set(service.at("environment"), recipes=dict(sorted(private.recipes.items())))


def _config(service: Service, storage: Storage, network_mode: str) -> list[tuple[str, dict[str, Any]]]:
    """The attributes of the driver's block, each with the key that it comes from."""
    return [
        ("image", {"image": image_of(service) or "none"}),
        ("pull_policy", _pull_policy(service)),
        ("cpus", {"cpus": _cpu_limit(service)}),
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


def _pull_policy(service: Service) -> dict[str, Any]:
    policy = service.get("pull_policy", "missing")
    if not service.get("image"):
        # a public registry may have another image of the name that is made up for a build
        return {"pull_policy": "never"}
    if re.fullmatch(r"daily|weekly|refresh|every_\w+", policy):
        service.warn("pull_policy", f"pull_policy {policy} is treated as always")
        policy = "always"
    return {"pull_policy": "missing" if policy in ("if_not_present", "build") else policy}


def _is_one_of_many(service: Service, deployed: Task | None) -> bool:
    """A deployed service keeps its reservation, because another one would replace its container."""
    if deployed is not None:
        return deployed.resources.cpu == _SMALL_MHZ
    return len(service.project.section("services")) > _MANY


def _cpu_limit(service: Service) -> float:
    return float(service.get("deploy.resources.limits.cpus") or service.get("cpus", 0))


def _resources(out: Writer, service: Service, deployed: Task | None) -> None:
    limits, reserved = (service.get(f"deploy.resources.{key}", {}) for key in ("limits", "reservations"))
    most_mb = math.ceil(limits.get("memory", service.get("mem_limit", 0)) / 2**20)
    least_mb = math.ceil(reserved.get("memory", service.get("mem_reservation", 0)) / 2**20)
    cpus = reserved.get("cpus")
    with out.block("resources", place=service.at("deploy.resources")):
        if cpus:
            out.comment(f"A share of the processors, not a limit: {_CPU_MHZ} MHz for each of `cpus`.")
            out.set(cpu=math.ceil(cpus * _CPU_MHZ))
        elif _is_one_of_many(service, deployed):
            out.set(cpu=_SMALL_MHZ)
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
