"""Reads the engine's answers: how a container ended, what it uses, why a start failed. Pure."""

import hashlib
import ipaddress
import re
import signal
from typing import Any, Final

from plugins.cpu_rate import CpuRate
from plugins.docker_driver.logframes import stamp_to_unix
from plugins.docker_driver.stream import EngineDown, EngineError
from plugins.driver import DriverError, ExitResult, TaskStats

ENGINE_ATTRIBUTE = "unique.driver.docker.engine"

_PORT: Final = re.compile(
    r"(?:Bind for|bind host port(?: for)?|listen tcp4?|listen udp4?|exposing port \w+) "
    r"((?:[\d.]+|\[[\da-f:.]+\]|[\da-f:]*):\d+)"
)
#: added to a signal's number in an exit code.
SIGNAL_CODES: Final = 128
#: words in errors of the engine that may not occur again at a later attempt.
_PASSING: Final = ("address already in use", "port is already allocated", "timeout", "no space left")


def exit_result(inspected: dict[str, Any]) -> ExitResult | None:
    """How the container ended; None while it runs."""
    state = inspected.get("State") or {}
    if state.get("Running") or state.get("Restarting") or state.get("Paused"):
        return None
    if state.get("Status") == "created":
        return ExitResult(error=f"the container was never started: {state.get('Error') or 'no reason known'}")
    code = int(state.get("ExitCode") or 0)
    return ExitResult(
        exit_code=code,
        # the engine reports death by a signal in the exit code, as a shell does
        signal=code - SIGNAL_CODES if SIGNAL_CODES < code <= SIGNAL_CODES + signal.SIGRTMAX else 0,
        # the kernel may have killed only a child of the main process for memory: that is not the task's end
        oom_killed=oom_kills(inspected) > 0 and code != 0,
        oom_kills=oom_kills(inspected),
        error=str(state.get("Error") or "") if code != 0 else "",
    )


def oom_kills(inspected: dict[str, Any]) -> int:
    """How many of a container's processes were killed for lack of memory, at least: engines do not count them."""
    return 1 if (inspected.get("State") or {}).get("OOMKilled") else 0


def is_podman(info: dict[str, Any]) -> bool:
    """Whether the engine is Podman, which may also be behind Docker's socket. `info`: its /info."""
    return "BuildahVersion" in info


def ended_mono_ns(inspected: dict[str, Any], wall_ns: int, mono_ns: int) -> int:
    """When the container ended, by the monotonic clock; 0: unknown. `wall_ns` and `mono_ns`: both clocks now."""
    stamp = str((inspected.get("State") or {}).get("FinishedAt") or "")
    if not stamp.endswith("Z") or stamp.startswith("0001-"):
        return 0
    seconds, _, fraction = stamp_to_unix(stamp).partition(".")
    return max(1, mono_ns - max(0, wall_ns - int(seconds) * 1_000_000_000 - int(fraction.ljust(9, "0"))))


def start_error(error: DriverError, image: str) -> DriverError:
    """An error of create or start, with a message that says what to do."""
    if isinstance(error, EngineDown) or not isinstance(error, EngineError):
        return error
    text = error.message
    low = text.lower()
    if "port is already allocated" in low or "address already in use" in low:
        found = _PORT.search(text)
        where = found[1] if found else "a port of this task"
        return DriverError(f"{where} is taken by another program on this node: {text}", recoverable=True)
    if error.status == 404 and "no such image" in low:
        return DriverError(f"image {image} was removed from this node: {text}", recoverable=True)
    if "catatonit" in low:
        return DriverError(f"`init` needs the program catatonit on this node; install its package: {text}")
    is_missing = "no such file or directory" in low and "exec" in low and "container-init" not in low
    if "executable file not found" in low or is_missing:
        return DriverError(f"the command is not in image {image}: {text}")
    if "no command specified" in low:
        return DriverError(f"image {image} has no command of its own; give `command` in config")
    if error.status == 404 and "network" in low:
        return DriverError(f"the engine has no such network; create it or change network_mode: {text}")
    if "unresolvable cdi devices" in low:
        return DriverError(
            "this node has no CDI specification for the task's GPUs; create it with `nvidia-ctk cdi generate "
            f"--output=/etc/cdi/nvidia.yaml`: {text}"
        )
    if "unknown or invalid runtime name" in low or "unknown runtime specified" in low:
        return DriverError(
            f"the Docker engine does not have the runtime that the task needs; for NVIDIA GPUs, install the NVIDIA "
            f"Container Toolkit and register its runtime: {text}"
        )
    passing = error.status >= 500 and any(word in low for word in _PASSING)
    return DriverError(f"the Docker engine refused the container: {text}", recoverable=passing)


def stats_of(sample: dict[str, Any], rate: CpuRate, now_ns: int) -> TaskStats:
    """Use of resources from one answer of the stats endpoint."""
    cpu = sample.get("cpu_stats") or {}
    total_ns = int((cpu.get("cpu_usage") or {}).get("total_usage") or 0)
    memory = sample.get("memory_stats") or {}
    details = memory.get("stats") or {}
    rss = int(details.get("rss") or details.get("anon") or 0)
    cache = int(details.get("cache") or details.get("file") or 0)
    usage = int(memory.get("usage") or 0)
    return TaskStats(
        timestamp_ns=now_ns,
        cpu_total_ns=total_ns,
        cpu_throttled_ns=int((cpu.get("throttling_data") or {}).get("throttled_time") or 0),
        cpu_percent=rate.percent(now_ns, total_ns),
        memory_rss_bytes=rss or max(0, usage - cache),
        memory_cache_bytes=cache,
        memory_max_usage_bytes=int(memory.get("max_usage") or usage),
        pids=int((sample.get("pids_stats") or {}).get("current") or 0),
    )


def attributes(version: dict[str, Any], info: dict[str, Any], bridge: dict[str, Any]) -> dict[str, str]:
    """The fingerprint's attributes for an engine that answers. `bridge`: its default network, or empty."""
    gateways = [_gateway(pool) for pool in (bridge.get("IPAM") or {}).get("Config") or []]
    found = {
        "driver.docker": "1",
        "driver.docker.version": str(version.get("Version", "")),
        "driver.docker.api_version": str(version.get("ApiVersion", "")),
        "driver.docker.bridge_ip": next((ip for ip in gateways if ip), ""),
        "driver.docker.os_type": str(info.get("OSType", "")),
        "driver.docker.runtimes": ",".join(sorted(info.get("Runtimes") or {})),
        "driver.docker.storage_driver": str(info.get("Driver", "")),
        "driver.docker.cgroup_version": str(info.get("CgroupVersion", "")),
        # podman alone says it
        "driver.docker.rootless": str(info.get("Rootless", "")).lower(),
    }
    return {key: value for key, value in found.items() if value}


def _gateway(pool: dict[str, Any]) -> str:
    """The host's address in a range of the network; the first one, if a new engine does not name it yet."""
    if pool.get("Gateway"):
        return str(pool["Gateway"])
    try:
        return str(next(iter(ipaddress.ip_network(str(pool.get("Subnet"))).hosts()), ""))
    except ValueError:
        return ""


def health_of(container: dict[str, Any]) -> dict[str, Any]:
    """What the engine knows from the health check of an inspected container."""
    return (container.get("State") or {}).get("Health") or {}


def unhealthy(container: dict[str, Any]) -> str:
    """Why the engine's health check of an inspected container does not pass; "": it does, or there is none."""
    health = health_of(container)
    if health.get("Status") not in ("starting", "unhealthy"):
        return ""
    last = (health.get("Log") or [{}])[-1].get("Output") or ""
    return f"the image's HEALTHCHECK is {health['Status']}. {last}".strip()


def exposed_port(inspected: dict[str, Any]) -> int:
    """The lowest TCP port that an image or a container exposes; 0: none."""
    ports = (each.removesuffix("/tcp") for each in (inspected.get("Config") or {}).get("ExposedPorts") or ())
    return min((int(each) for each in ports if each.isdecimal()), default=0)


def engine_id(info: dict[str, Any]) -> str:
    """Identifies an engine with its images. Its own id is not enough: cloned machines share it."""
    return hashlib.sha256(
        repr([info.get(key) for key in ("ID", "Name", "DockerRootDir")]).encode()
    ).hexdigest()[:16]
