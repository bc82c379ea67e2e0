"""Builds the engine's create request for a task; it contains all container settings of the driver. Pure.

Theory: one task is one container, whose name comes from the task's id. So a start that is repeated after a crash finds
the container of the first start. Labels name the owner (node, allocation, task), so that containers without an owner
can be found. The labels are encamp's own: a Nomad agent on the same engine removes containers that have Nomad's labels
but are unknown to it.
"""

import hashlib
import os
import re
from typing import Any, Final

import msgspec
from msgspec.structs import asdict, replace

from plugins.docker_driver.config import DockerConfig, HealthChecks, ulimit_pair
from plugins.docker_driver.mounts import (
    ALLOC_PATH,
    LOCAL_PATH,
    SECRETS_PATH,
    Hold,
    Resolve,
    as_it_is,
    task_mounts,
    tmpfs_with_options,
)
from plugins.docker_driver.permissions import capabilities, check_privileges, refuse, security_options
from plugins.docker_driver.settings import DockerSettings
from plugins.docker_driver.units import duration_s
from plugins.driver import DriverError, Limits, TaskConfig
from plugins.run_config import RunConfig

LABEL_TASK: Final = "encamp.task_id"
LABEL_ALLOC: Final = "encamp.alloc_id"
LABEL_NODE: Final = "encamp.node_id"
#: names the NVIDIA GPUs that a task was given.
GPU_VARIABLE: Final = "NVIDIA_VISIBLE_DEVICES"
MIB: Final = 2**20
USUAL_LOG: Final = "json-file"
#: stores bytes as they are, while the usual one needs UTF-8.
BEST_LOG: Final = "local"
#: how much of a task's output the engine keeps until it is read, in the options of `local` and `json-file`.
LOG_FILES: Final = {"max-file": "5", "max-size": "20m"}
#: the engine refuses less.
MIN_MEMORY_MB: Final = 6
MIN_CPU_SHARES: Final = 2
MAX_CPU_SHARES: Final = 262_144
MIN_QUOTA_US: Final = 1_000
_ODD: Final = re.compile(r"[^a-zA-Z0-9_.-]+")
#: paths in the container that replace the host's in the task's environment.
_ENV_PATHS: Final = {
    "NOMAD_ALLOC_DIR": ALLOC_PATH,
    "NOMAD_TASK_DIR": LOCAL_PATH,
    "NOMAD_SECRETS_DIR": SECRETS_PATH,
    "NOMAD_UNIX_ADDR": f"unix://{SECRETS_PATH}/api.sock",
}
_ENGINE_STOP_S = 10


def container_name(task_id: str) -> str:
    """A name that the engine accepts, unique for the task id `ALLOC/TASK/ATTEMPT`.

    A Nomad client on the same machine removes containers with our mounts whose names have `-` and then a UUID.
    """
    alloc, _, rest = task_id.partition("/")
    name, _, attempt = rest.rpartition("/")
    plain = _ODD.sub("-", f"{name}_{alloc}-{attempt}").lstrip("_.-")[:100]
    digest = hashlib.sha256(task_id.encode()).hexdigest()[:8]
    return f"{plain}-{digest}" if plain else f"task-{digest}"


def settings_digest(task: TaskConfig, config: DockerConfig, image_id: str) -> str:
    """The same for two attempts of a task if one container suits both."""
    lasting = replace(
        task, id="", config={}, has_run=False, resumes=None, is_first_start=False, pinned_image=None
    )
    # a login may have been renewed
    settings = asdict(config) | {"auth": None}
    return hashlib.sha256(msgspec.json.encode((lasting, settings, image_id), order="sorted")).hexdigest()


def pause_container_name(alloc_id: str) -> str:
    """The container through which the others join the allocation's network (see pause_container.py)."""
    return f"encamp-network-{alloc_id}"


def joins_allocation(task: TaskConfig, config: DockerConfig) -> bool:
    """Whether the container is in the network of its allocation: the group has one, and the task wants no other."""
    return task.network is not None and not config.network_mode


def create_body(
    task: TaskConfig,
    config: DockerConfig,
    settings: DockerSettings,
    *,
    image: str,
    node_id: str,
    node_name: str = "",
    cpu_count: int = 1,
    best_log: str = BEST_LOG,
    resolve: Resolve = os.path.realpath,
    hold: Hold = as_it_is,
) -> dict[str, Any]:
    """The create request. `image`: name or id of a local image; `best_log`: the default log driver.

    Raises DriverError for what is not allowed.
    """
    check_privileges(config, settings)
    if joins_allocation(task, config):
        _check_joining(config)
    mode = network_mode(task, config)
    exposed, bindings = published_ports(task, config, mode)
    body: dict[str, Any] = {
        "Image": image,
        **_stopping(task),
        "Env": [f"{key}={value}" for key, value in sorted(_environment(task, config).items())],
        "Labels": _labels(task, config, settings, node_id, node_name),
        "Tty": config.tty,
        "OpenStdin": config.interactive,
        "StdinOnce": False,
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "ExposedPorts": exposed,
        "HostConfig": _host_config(
            task,
            config,
            settings,
            mode,
            bindings,
            cpu_count,
            task_mounts(task, config, settings, resolve, hold, shows_names=joins_allocation(task, config)),
            _log_config(config, settings, best_log),
        ),
    }
    for key, value in (
        ("User", task.user),
        ("WorkingDir", config.work_dir),
        ("Hostname", config.hostname),
        ("MacAddress", config.mac_address),
        ("Entrypoint", config.entrypoint),
        ("Cmd", list(task.run_command) or _command(config)),
        ("Healthcheck", config.healthchecks and _healthcheck(config.healthchecks)),
    ):
        if value:
            body[key] = value
    if task.run is not None:
        _adapt_to_run(body, task.run)
    endpoint = _endpoint(config)
    is_shared = mode in ("host", "none") or mode.startswith("container:")
    if endpoint and (is_shared or mode in ("bridge", "default")):
        raise DriverError(
            f"network_aliases, ipv4_address and ipv6_address need a user-defined network, not network_mode {mode!r}"
        )
    if config.mac_address and not is_shared:
        # engines before API 1.44 use the container's own MacAddress; since 1.52 it is ignored
        endpoint["MacAddress"] = config.mac_address
    if endpoint:
        body["NetworkingConfig"] = {"EndpointsConfig": {mode: endpoint}}
    return body


def launched(launcher: tuple[str, ...], body: dict[str, Any], image: dict[str, Any]) -> dict[str, list[str]]:
    """The keys with which a launcher gets what the container would have run. `image`: its settings."""
    if "Entrypoint" in body:
        # an own entrypoint also takes the place of the image's command
        words = [*filter(None, body["Entrypoint"]), *body.get("Cmd", ())]
    else:
        words = [*(image.get("Entrypoint") or ()), *(body.get("Cmd") or image.get("Cmd") or ())]
    return {"Entrypoint": list(launcher), "Cmd": words}


def _adapt_to_run(body: dict[str, Any], run: RunConfig) -> None:
    # Traefik finds containers by their labels, and must not take a run for an instance
    labels = {key: value for key, value in body["Labels"].items() if not key.startswith("traefik.")}
    body["Labels"] = labels | {"traefik.enable": "false"}
    if not run.is_attached:
        return
    body |= dict.fromkeys(("OpenStdin", "StdinOnce", "AttachStdin", "AttachStdout", "AttachStderr"), True)
    body["Tty"] = run.terminal is not None
    body["HostConfig"]["LogConfig"] = {"Type": "none"}
    if run.terminal is not None:
        body["HostConfig"]["ConsoleSize"] = list(run.terminal)


def _check_joining(config: DockerConfig) -> None:
    """Refuse settings that all containers of one network share, because the engine's own error does not help."""
    for name, value in (
        ("hostname", config.hostname),
        ("dns_servers", config.dns_servers),
        ("dns_search_domains", config.dns_search_domains),
        ("dns_options", config.dns_options),
        ("mac_address", config.mac_address),
    ):
        if value:
            raise DriverError(
                f"{name}: the tasks of this group share a network; set hostname and dns in the group's network block"
            )


def _healthcheck(checks: HealthChecks) -> dict[str, Any]:
    """The engine takes from the image what is left out."""
    if checks.disable:
        return {"Test": ["NONE"]}
    times = {
        key.title().replace("_", ""): int(duration_s(text) * 1e9) for key, text in checks.times().items()
    }
    return times | ({"Retries": checks.retries} if checks.retries else {})


def _command(config: DockerConfig) -> list[str]:
    return [config.command, *config.args] if config.command else list(config.args)


def network_mode(task: TaskConfig, config: DockerConfig) -> str:
    """The container's network: the task's own setting, that of the allocation, none if the group has none, else the
    engine's bridge."""
    if config.network_mode:
        return config.network_mode
    if joins_allocation(task, config):
        return f"container:{pause_container_name(task.alloc_id)}"
    return "none" if task.network_mode == "none" else "bridge"


def published_ports(
    task: TaskConfig, config: DockerConfig, mode: str
) -> tuple[dict[str, Any], dict[str, list[dict[str, str]]]]:
    """ExposedPorts and PortBindings: `ports` names labels, `port_map` maps labels to ports of the container."""
    wanted: dict[str, int] = dict.fromkeys(config.ports, 0) | config.port_map
    known = {port.label: port for port in task.ports}
    exposed: dict[str, Any] = {}
    bindings: dict[str, list[dict[str, str]]] = {}
    for label, inside in wanted.items():
        port = known.get(label)
        if port is None:
            names = ", ".join(sorted(known)) or "none"
            raise DriverError(
                f'port {label!r} is not in the network block (labels there: {names}); add `port "{label}" {{}}`'
            )
        if mode in ("host", "none") or mode.startswith("container:"):
            continue
        number = inside or port.to or port.value
        for protocol in ("tcp", "udp"):
            key = f"{number}/{protocol}"
            exposed[key] = {}
            bindings.setdefault(key, []).append({"HostIp": port.host_ip, "HostPort": str(port.value)})
    return exposed, bindings


def _environment(task: TaskConfig, config: DockerConfig) -> dict[str, str]:
    """The task's environment with the container's paths and, for port_map, the container's ports."""
    env = dict(task.env)
    for key, path in _ENV_PATHS.items():
        if key in env:
            env[key] = path
    for label, port in config.port_map.items():
        env[f"NOMAD_PORT_{label}"] = str(port)
    return env


def _labels(
    task: TaskConfig, config: DockerConfig, settings: DockerSettings, node_id: str, node_name: str
) -> dict[str, str]:
    extra = {
        "job_name": task.job_id,
        "job_id": task.job_id,
        "task_group_name": task.group,
        "task_name": task.task,
        "namespace": task.namespace,
        "node_name": node_name,
        "node_id": node_id,
        "short_alloc_id": task.alloc_id[:8],
    }
    wanted = extra if "*" in settings.extra_labels else settings.extra_labels
    return {
        **config.labels,
        **{f"encamp.{key}": extra[key] for key in wanted},
        LABEL_ALLOC: task.alloc_id,
        LABEL_NODE: node_id,
        LABEL_TASK: task.id,
    }


def _endpoint(config: DockerConfig) -> dict[str, Any]:
    endpoint: dict[str, Any] = {}
    if config.network_aliases:
        endpoint["Aliases"] = list(config.network_aliases)
    addresses = {"IPv4Address": config.ipv4_address, "IPv6Address": config.ipv6_address}
    addresses = {key: value for key, value in addresses.items() if value}
    if addresses:
        endpoint["IPAMConfig"] = addresses
    return endpoint


def _host_config(
    task: TaskConfig,
    config: DockerConfig,
    settings: DockerSettings,
    mode: str,
    bindings: dict[str, list[dict[str, str]]],
    cpu_count: int,
    places: tuple[list[dict[str, Any]], list[str]],
    log: dict[str, Any],
) -> dict[str, Any]:
    mounts, binds = places
    host: dict[str, Any] = {
        "Mounts": mounts,
        "Binds": binds,
        "Tmpfs": tmpfs_with_options(config),
        "NetworkMode": mode,
        "PortBindings": bindings,
        "RestartPolicy": {"Name": "no"},
        "AutoRemove": False,
        "Privileged": config.privileged,
        "LogConfig": log,
        "OomScoreAdj": config.oom_score_adj or settings.oom_score_adj,
        **_resources(task.limits, config, settings, cpu_count),
    }
    if not config.privileged:
        host["CapAdd"], host["CapDrop"] = capabilities(config, settings)
    if config.volume_driver:
        host["VolumeDriver"] = config.volume_driver
    for key, value in (
        ("Init", config.init or None),
        ("ReadonlyRootfs", config.readonly_rootfs or None),
        # in the network of the allocation they are in the file that the node has written
        ("ExtraHosts", [] if joins_allocation(task, config) else config.extra_hosts),
        ("Dns", config.dns_servers or _name_servers(task, mode)),
        ("DnsSearch", config.dns_search_domains),
        ("DnsOptions", config.dns_options),
        ("GroupAdd", config.group_add),
        ("SecurityOpt", security_options(config)),
        ("Sysctls", config.sysctl),
        ("StorageOpt", config.storage_opt),
        ("ShmSize", config.shm_size),
        ("Runtime", config.runtime or _runtime(task, settings)),
        ("CgroupnsMode", config.cgroupns),
        ("IpcMode", config.ipc_mode),
        ("PidMode", config.pid_mode),
        ("UTSMode", config.uts_mode),
        ("UsernsMode", config.userns_mode),
    ):
        if value:
            host[key] = value
    if config.ulimit:
        host["Ulimits"] = [_ulimit(name, text) for name, text in sorted(config.ulimit.items())]
    if devices := _devices(task, config):
        host["Devices"] = devices
    return host


def _name_servers(task: TaskConfig, mode: str) -> list[str]:
    """The name servers that the node proposes. A container in another one's network cannot have its own."""
    if mode == "none" or mode.startswith(("container:", "ns:")):
        return []
    return list(task.host_name_servers if mode == "host" else task.engine_name_servers)


def _runtime(task: TaskConfig, settings: DockerSettings) -> str:
    """The runtime that the task's devices need; "": the engine's usual one."""
    return settings.nvidia_runtime if GPU_VARIABLE in task.devices.env else ""


def _devices(task: TaskConfig, config: DockerConfig) -> list[dict[str, str]]:
    """The devices that the task was given, and those of its own `devices` blocks."""
    wanted = [(node.host_path, node.task_path, node.permissions) for node in task.devices.nodes]
    wanted += [(own.host_path, own.container_path, own.cgroup_permissions) for own in config.devices]
    return [
        {"PathOnHost": path, "PathInContainer": inside or path, "CgroupPermissions": access or "rwm"}
        for path, inside, access in wanted
    ]


def _ulimit(name: str, text: str) -> dict[str, Any]:
    soft, hard = ulimit_pair(text)
    return {"Name": name, "Soft": soft, "Hard": hard}


def _log_config(config: DockerConfig, settings: DockerSettings, best: str) -> dict[str, Any]:
    """The task's logging block, else the operator's, else the engine's best.

    Options belong to the type that they were given with; without a type, to the engine's usual `json-file`.
    """
    block, ours = config.logging, settings.logging
    kind, options = ours.type, ours.config
    if block is not None and (block.type or block.driver or block.config):
        kind, options = block.type or block.driver or ours.type, block.config
    kind = kind or (USUAL_LOG if options else best)
    if kind in (USUAL_LOG, BEST_LOG) and not options:
        options = LOG_FILES
    return {"Type": kind, "Config": dict(options)}


def _resources(
    limits: Limits, config: DockerConfig, settings: DockerSettings, cpu_count: int
) -> dict[str, Any]:
    """Shares, quota, pinned cores, memory without swap, number of processes."""
    soft_mb = max(limits.memory_mb, MIN_MEMORY_MB)
    hard_mb = config.memory_hard_limit or limits.memory_max_mb or soft_mb
    resources: dict[str, Any] = {"CpuShares": min(max(limits.cpu_mhz, MIN_CPU_SHARES), MAX_CPU_SHARES)}
    if hard_mb < 0:
        resources["MemoryReservation"] = soft_mb * MIB
    else:
        hard_mb = max(hard_mb, soft_mb)
        resources |= {"Memory": hard_mb * MIB, "MemorySwap": hard_mb * MIB}
        if hard_mb > soft_mb:
            resources["MemoryReservation"] = soft_mb * MIB
    if config.cpuset_cpus or limits.cores:
        resources["CpusetCpus"] = config.cpuset_cpus or ",".join(map(str, limits.cores))
    if config.cpu_hard_limit:
        if limits.cpu_total_mhz <= 0:
            raise DriverError(
                "cpu_hard_limit: the node's total CPU in MHz is unknown, so no quota can be computed"
            )
        share = limits.cpu_mhz / limits.cpu_total_mhz
        resources["CpuPeriod"] = config.cpu_cfs_period
        resources["CpuQuota"] = max(int(share * cpu_count * config.cpu_cfs_period), MIN_QUOTA_US)
    elif config.cpus:
        resources["CpuPeriod"] = config.cpu_cfs_period
        resources["CpuQuota"] = max(int(config.cpus * config.cpu_cfs_period), MIN_QUOTA_US)
    pids = config.pids_limit or settings.pids_limit
    if settings.pids_limit and pids > settings.pids_limit:
        raise refuse(f"pids_limit = {pids} is above this node's {settings.pids_limit}", "a higher pids_limit")
    if pids:
        resources["PidsLimit"] = pids
    return resources


def _stopping(task: TaskConfig) -> dict[str, Any]:
    """For a shutdown of the engine, whose own timeout is never shortened."""
    found: dict[str, Any] = {}
    if task.kill_signal:
        found["StopSignal"] = task.kill_signal
    if task.kill_timeout_s > _ENGINE_STOP_S:
        found["StopTimeout"] = task.kill_timeout_s
    return found
