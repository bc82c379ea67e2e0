"""The environment variables of a task. Later ones take precedence: the host's, ours (NOMAD_*), the job's own. Pure.

Theory: names and meanings are Nomad's, so that images and scripts for Nomad run unchanged. NOMAD_PORT_x is the port to
listen on (`to`, if the port is mapped). NOMAD_ADDR_x and NOMAD_HOST_* are the address for other programs. In our own
names, characters that a shell does not accept become `_`; interpolation also knows the original name. The job's own
names do not change, since programs expect names such as `discovery.type`.
"""

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.addresses import host_port
from daemon.model.resources import AllocatedPort, AllocatedTask
from daemon.model.runs.batch import INPUT_VARIABLE
from daemon.model.task_paths import API_SOCKET
from daemon.node.env.interpolate import Interpolator, NodeFacts

#: variables of the agent's environment that every task on the host gets: what a shell needs, and nothing secret.
HOST_ENV = (
    *("PATH", "HOME", "USER", "LOGNAME", "SHELL", "TERM", "TMPDIR", "HOSTNAME"),
    *("LANG", "LANGUAGE", "LC_*", "TZ", "SSL_CERT_FILE", "SSL_CERT_DIR"),
)
#: variables that an operator's pattern does not pass on: secrets, and variables meant for the agent alone. The operator
#: can still list them by their full name.
NAMED_ONLY = (
    *("*_TOKEN", "*_TOKEN_FILE", "*SECRET*", "*PASSWORD*", "AWS_ACCESS_KEY_ID", "NOMAD_LICENSE", "ENCAMP_*"),
    *("GOOGLE_APPLICATION_CREDENTIALS", "INVOCATION_ID", "JOURNAL_STREAM", "NOTIFY_SOCKET", "LISTEN_*"),
)
_NOT_A_NAME = re.compile(r"[^A-Za-z0-9_]")
#: characters that an environment variable cannot have in its name.
_IMPOSSIBLE = re.compile(r"[=\0]")


class TaskPaths(msgspec.Struct, frozen=True, kw_only=True):
    """The three directories, as paths that the task sees."""

    alloc_dir: str
    task_dir: str
    secrets_dir: str


#: paths inside a task that has its own file system.
INSIDE = TaskPaths(alloc_dir="/alloc", task_dir="/local", secrets_dir="/secrets")


class EnvInput(msgspec.Struct, frozen=True, kw_only=True):
    """All inputs for the environment of one task."""

    alloc: Allocation
    job: Job
    group: TaskGroup
    task: Task
    facts: NodeFacts
    paths: TaskPaths
    host_env: dict[str, str] = {}
    #: address of ports that have none of their own.
    host_ip: str = "127.0.0.1"
    #: ports inside the task, by the task's label, if the driver's configuration maps them (`port_map`).
    driver_ports: dict[str, int] = {}
    #: `NAME.KEY` -> value.
    secrets: Mapping[str, str] = {}
    #: variables of the task's devices.
    devices: Mapping[str, str] = {}


def clean(name: str) -> str:
    """The name with characters that every shell accepts."""
    return _NOT_A_NAME.sub("_", name)


def host_environment(environ: Mapping[str, str], more: tuple[str, ...]) -> dict[str, str]:
    """The part of the agent's environment for tasks without their own file system.

    `more`: names and patterns (`APP_*`) that the operator adds to the default list.
    """

    def passes(name: str) -> bool:
        return _fits(name, HOST_ENV) or name in more or (_fits(name, more) and not _fits(name, NAMED_ONLY))

    return {name: value for name, value in environ.items() if passes(name)}


def _fits(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def task_environment(source: EnvInput) -> tuple[dict[str, str], Interpolator]:
    """The environment, and the interpolator for the rest of the task's configuration."""
    ours = {
        **_places(source),
        **_names(source),
        **_limits(source.alloc.allocated_resources.tasks.get(source.task.name, AllocatedTask())),
        **_ports(source),
        **source.devices,
    }
    upstreams = _upstreams(source, ours) if source.group.services else {}
    ours |= upstreams
    known = {**source.host_env, **{clean(name): value for name, value in ours.items()}, **ours}
    meta = _meta(source, known)
    known.update(meta)
    if source.alloc.network_status is not None:
        known["alloc.ip"] = source.alloc.network_status.address
    interpolator = Interpolator(known, source.facts, source.secrets)
    own = {name: interpolator.text(value) for name, value in source.task.env.items()}
    env = {
        **source.host_env,
        **{clean(name): value for name, value in ours.items()},
        **upstreams,
        **meta,
        **{_IMPOSSIBLE.sub("_", name): value for name, value in own.items()},
    }
    return env, Interpolator({**known, **own}, source.facts, source.secrets)


def _places(source: EnvInput) -> dict[str, str]:
    return {
        "NOMAD_ALLOC_DIR": source.paths.alloc_dir,
        "NOMAD_TASK_DIR": source.paths.task_dir,
        "NOMAD_SECRETS_DIR": source.paths.secrets_dir,
        "NOMAD_UNIX_ADDR": f"unix://{source.paths.secrets_dir}/{API_SOCKET}",
    }


def _names(source: EnvInput) -> dict[str, str]:
    alloc, job = source.alloc, source.job
    names = {
        "NOMAD_ALLOC_ID": alloc.id,
        "NOMAD_SHORT_ALLOC_ID": alloc.id[:8],
        "NOMAD_ALLOC_NAME": alloc.name,
        "NOMAD_ALLOC_INDEX": str(alloc.index),
        "NOMAD_TASK_NAME": source.task.name,
        "NOMAD_GROUP_NAME": source.group.name,
        "NOMAD_JOB_ID": job.id if job.rehearsal is None else job.rehearsal.job_id,
        "NOMAD_JOB_NAME": job.name or job.id,
        "NOMAD_NAMESPACE": alloc.namespace,
        "NOMAD_DC": source.facts.datacenter,
        "NOMAD_REGION": source.facts.region,
    }
    if job.parent_id:
        names["NOMAD_JOB_PARENT_ID"] = job.parent_id
    if job.commit and source.task.image_pin is not None and source.task.image_pin.is_built:
        names["ENCAMP_COMMIT"] = job.commit
    if source.group.inputs:
        names[INPUT_VARIABLE] = alloc.input
    return names


def _limits(allocated: AllocatedTask) -> dict[str, str]:
    limits = {"NOMAD_CPU_LIMIT": str(allocated.cpu_shares), "NOMAD_MEMORY_LIMIT": str(allocated.memory_mb)}
    if allocated.reserved_cores:
        limits["NOMAD_CPU_CORES"] = ",".join(str(core) for core in sorted(allocated.reserved_cores))
    if allocated.memory_max_mb > allocated.memory_mb:
        limits["NOMAD_MEMORY_MAX_LIMIT"] = str(allocated.memory_max_mb)
    return limits


def _meta(source: EnvInput, known: Mapping[str, str]) -> dict[str, str]:
    """The meta as environment variables. A value may refer to other meta, which is then resolved first. Circular
    references stay unresolved."""
    texts: dict[str, str] = {}
    for key, text in {**source.job.meta, **source.group.meta, **source.task.meta}.items():
        texts.setdefault(f"NOMAD_META_{clean(key).upper()}", text)
        texts[f"NOMAD_META_{clean(key)}"] = text
    meta: dict[str, str] = {}

    def settle(name: str, waiting: tuple[str, ...]) -> None:
        if name in meta or name in waiting:
            return
        text = texts[name]
        if "${" in text:
            for other in texts:
                if other in text:
                    settle(other, (*waiting, name))
            text = Interpolator({**known, **meta}, source.facts).text(text)
        meta[name] = text

    for name in texts:
        settle(name, ())
    return meta


def _ports(source: EnvInput) -> dict[str, str]:
    """NOMAD_{IP,PORT,ADDR,HOST_*,ALLOC_*}_label, and the _task_label forms of classic job files."""
    found: dict[str, str] = {}
    by_label = {port.label: port for port in source.alloc.allocated_resources.shared.ports}
    own = {group_label: label for label, group_label in source.task.port_labels.items()}
    for label, port in by_label.items():
        found.update(_port(source, own.get(label, label), port))
    for task in source.group.tasks:
        for label, group_label in task.port_labels.items():
            if group_label not in by_label:
                continue
            port = by_label[group_label]
            ip = _ip(source, port)
            inside = _inside(source, label, port) if task.name == source.task.name else port.value
            found[f"NOMAD_IP_{task.name}_{label}"] = ip
            found[f"NOMAD_PORT_{task.name}_{label}"] = str(inside)
            found[f"NOMAD_ADDR_{task.name}_{label}"] = host_port(ip, port.value)
    return found


def _port(source: EnvInput, label: str, port: AllocatedPort) -> dict[str, str]:
    ip = _ip(source, port)
    inside = str(_inside(source, label, port))
    own = source.alloc.network_status
    of_alloc = {}
    if own is not None and own.address:
        of_alloc = {
            f"NOMAD_ALLOC_INTERFACE_{label}": own.interface_name,
            f"NOMAD_ALLOC_IP_{label}": own.address,
            f"NOMAD_ALLOC_ADDR_{label}": host_port(own.address, int(inside)),
        }
    return {
        f"NOMAD_IP_{label}": ip,
        f"NOMAD_PORT_{label}": inside,
        f"NOMAD_ADDR_{label}": host_port(ip, port.value),
        f"NOMAD_HOST_IP_{label}": ip,
        f"NOMAD_HOST_PORT_{label}": str(port.value),
        f"NOMAD_HOST_ADDR_{label}": host_port(ip, port.value),
        f"NOMAD_ALLOC_PORT_{label}": inside,
        **of_alloc,
    }


def _upstreams(source: EnvInput, known: Mapping[str, str]) -> dict[str, str]:
    """NOMAD_UPSTREAM_{IP,PORT,ADDR}_name. As in Nomad, tasks also get these under the service's unchanged name."""
    found = {}
    for _, connect in source.group.connects:
        for each in connect.upstreams if connect.sidecar_service is not None else ():
            name, ip, port = each.destination_name, each.local_bind_address, each.local_bind_port
            if "${" in name:
                name = _IMPOSSIBLE.sub(
                    "_", Interpolator({**known, **_meta(source, known)}, source.facts).text(name)
                )
            found[f"NOMAD_UPSTREAM_IP_{name}"] = ip
            found[f"NOMAD_UPSTREAM_PORT_{name}"] = str(port)
            found[f"NOMAD_UPSTREAM_ADDR_{name}"] = host_port(ip, port)
    return found


def _inside(source: EnvInput, label: str, port: AllocatedPort) -> int:
    return source.driver_ports.get(label) or (port.to if port.to > 0 else port.value)


def _ip(source: EnvInput, port: AllocatedPort) -> str:
    return source.host_ip if port.host_ip in ("", "0.0.0.0", "::") else port.host_ip
