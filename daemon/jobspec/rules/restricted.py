"""What a job in a restricted namespace may use: a fixed list of what cannot reach the host. Pure.

Theory: the lists name what is allowed, so a new key or a driver of a third party is refused until somebody has judged
it. Nodes expand `${...}` later, with values that the job controls. Therefore a key allows either every value, or only
some literal ones. The rules do not depend on the plugin settings of any node. An administrator may vouch for devices,
and for the drivers of third parties with all their `config`. Nothing is known about the sandbox of such a driver, so it
gets the rules of those that share the node's users and network.

Not here: which keys are allowed, limited or refused (schema/tables.py). This module has the rules of the limited ones.
"""

import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.services import port_labels
from daemon.jobspec.schema.blocks import BlockDef, Child, Key, Refused
from daemon.jobspec.schema.tables import JOB
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.connect import PROXY_SUFFIX
from daemon.model.networking.service import ALLOC_MODES, Service
from daemon.model.resources import PRIVATE_MODE
from daemon.model.scopes import Namespace

Test = Callable[[Any], bool]
_WHERE = "in a restricted namespace"
#: no part of it is `.` or `..`.
_OWN_PATH = re.compile(r"(local|secrets)(/\.*[\w@+-][\w.@+-]*)+")
_MOUNT_ADVICE = "mount a volume, a tmpfs, or a path below local/ or secrets/; see `encamp help namespaces`"


def _any(names: str) -> dict[str, Test]:
    return dict.fromkeys(names.split(), lambda value: True)


def _one_of(*values: Any) -> Test:
    return lambda value: value in values


def _each(test: Test) -> Test:
    """A block is written as one object, or as a list of them."""
    return lambda value: all(map(test, value if isinstance(value, list | tuple) else [value]))


def _with_keys(*names: str) -> Test:
    return _each(lambda block: isinstance(block, Mapping) and block.keys() <= {*names})


def _is_own_mount(mount: Any) -> bool:
    """A tmpfs, an anonymous volume, or a bind of the task's own files, which nodes mount without following a link."""
    if not isinstance(mount, Mapping):
        return False
    keys = mount.keys() - {"type", "target", "readonly"}
    kind = mount.get("type")
    if kind == "bind":
        return keys == {"source"} and _OWN_PATH.fullmatch(str(mount["source"])) is not None
    if kind == "volume":
        return keys <= {"volume_options"} and _with_keys("no_copy")(mount.get("volume_options", ()))
    return kind == "tmpfs" and keys <= {"tmpfs_options"}


def _is_rotation(logging: Any) -> bool:
    """Other log drivers connect to addresses of the job's choice, from the node's network."""
    if not _with_keys("type", "config")(logging) or not isinstance(logging, Mapping):
        return False
    is_file = logging.get("type", "") in ("", "json-file", "local")
    return is_file and _with_keys("max-size", "max-file", "compress")(logging.get("config", ()))


_ISOLATED = {
    **_any("args work_dir cap_drop"),
    **dict.fromkeys(("pid_mode", "ipc_mode"), _one_of("", "private")),
}
_CONTAINER = {
    **_any(
        "image command args entrypoint ports port_map hostname extra_hosts labels auth auth_soft_fail force_pull"
    ),
    **_any("image_pull_timeout tty init cap_drop readonly_rootfs cpu_hard_limit cpu_cfs_period shm_size"),
    "network_mode": _one_of("", "bridge", "none"),
    "privileged": _one_of(False),
    # others, such as memlock and rtprio, take from the whole machine
    "ulimit": _with_keys("nofile", "nproc"),
    "security_opt": _each(_one_of("no-new-privileges", "no-new-privileges=true", "no-new-privileges:true")),
}
#: driver -> config key -> whether a value is allowed.
ALLOWED: dict[str, dict[str, Test]] = {
    "exec": _ISOLATED | _any("command init"),
    "java": _ISOLATED | _any("jar_path class class_path jvm_options"),
    "docker": {
        **_CONTAINER,
        **_any("work_dir interactive group_add healthchecks dns_servers dns_search_domains dns_options"),
        **_any("cpus pull_policy"),
        "logging": _each(_is_rotation),
        **dict.fromkeys(("mount", "mounts"), _each(_is_own_mount)),
    },
    "podman": _CONTAINER | _any("working_dir tmpfs dns"),
    "mock_driver": _any("run_for exit_code stdout_string stderr_string"),
}
#: others may share the node's users, and with the network mode `host` its network. A container has its own in any case.
_APART_FROM_HOST = ("docker", "podman", "mock_driver")
#: no setting allows this driver.
RAW_EXEC = "raw_exec"
RAW_EXEC_REASON = "it runs programs on the node without any sandbox"
_HTTPS = re.compile(r"(git::)?https://|(github|gitlab)\.com/")


def check_restricted(job: Job, space: Namespace, report: Report, *, is_exempt: bool) -> None:
    """Report all that a job may not use. `is_exempt`: see `check_limits`."""
    _check_refused(JOB, job, report)
    for group in job.task_groups:
        inner = report.below(step("group", group.name))
        _check_group(group, space, inner)
        if not is_exempt:
            _check_registrations(group, inner)


def _check_refused(definition: BlockDef, value: Any, report: Report) -> None:
    """Report the keys that are declared as refused, and that a block or one inside it sets."""
    for field, member in _leading_to_refusals(definition):
        inner = getattr(value, field)
        if inner == member.initial:
            continue
        is_repeated = isinstance(member, Child) and member.many
        if isinstance(member.restricted, Refused):
            what, advice = member.restricted
            report.error("" if is_repeated else member.name, f"{what} are not allowed {_WHERE}", advice)
        elif isinstance(member, Child) and (block := member.block) is not None:
            children = inner if is_repeated else (inner,)
            if isinstance(inner, dict):
                children = inner.values()
            for each in children:
                place = step(member.name, getattr(each, block.label)) if block.label else member.name
                _check_refused(block, each, report.below(place))


@cache
def _leading_to_refusals(definition: BlockDef) -> list[tuple[str, Key | Child]]:
    return [
        (field, member)
        for field, member in definition.linked.items()
        if isinstance(member.restricted, Refused)
        or (isinstance(member, Child) and member.block is not None and _leading_to_refusals(member.block))
    ]


def _check_group(group: TaskGroup, space: Namespace, report: Report) -> None:
    modes = [network.mode for network in group.networks] or ["host"]
    for mode in modes:
        report.need(
            mode in ("host", "bridge", PRIVATE_MODE, "none"),
            "network",
            f'the mode "{mode}" is not allowed {_WHERE}',
        )
    for port in (port for network in group.networks for port in network.reserved_ports):
        message = f'the static port "{port.label}" is not allowed {_WHERE}: it could be that of a service of the node'
        report.error("network", message, "use a dynamic port")
    labels = port_labels(group)
    _check_services(group.services, labels, report)
    for task in group.tasks:
        inner = report.below(step("task", task.name))
        _check_driver(task, space, inner)
        _check_devices(task, space, inner)
        _check_files(task, space, inner)
        _check_services(task.services, labels, inner)
        if _is_on_host(task, space):
            message = f"{task.driver} may not use the node's network {_WHERE}"
            inner.need("host" not in modes, "", message, 'add network { mode = "bridge" } to the group')
            advice = (
                "remove it: the allocation gets a user of its own" if task.driver in ALLOWED else "remove it"
            )
            inner.need(not task.user, "user", f"the node's users are not allowed {_WHERE}", advice)


def _is_on_host(task: Task, space: Namespace) -> bool:
    """False for a driver that is refused anyway."""
    is_usable = task.driver in ALLOWED or task.driver in space.allowed_plugin_drivers
    return is_usable and task.driver not in _APART_FROM_HOST


def _check_devices(task: Task, space: Namespace, report: Report) -> None:
    for request in task.resources.devices:
        if space.allows_device(request.name):
            continue
        advice = f'an administrator can add "{request.name[:140]}" to the namespace\'s allowed_devices'
        if space.allowed_devices:
            advice += f", which has {', '.join(space.allowed_devices)}"
        place = report.below("resources").below(step("device", request.name))
        place.error("", f"these devices are not allowed {_WHERE}", advice)


def _check_driver(task: Task, space: Namespace, report: Report) -> None:
    refusal = f'"{task.driver}" is not allowed {_WHERE}'
    advice = "use exec, java, docker or podman"
    if task.driver == RAW_EXEC:
        report.error("driver", f"{refusal}: {RAW_EXEC_REASON}", advice)
        return
    allowed = ALLOWED.get(task.driver)
    if allowed is None:
        advice += ", or ask an administrator to add it to the namespace's allowed_plugin_drivers"
        report.need(task.driver in space.allowed_plugin_drivers, "driver", refusal, advice)
        return
    for key, value in task.config.items():
        if key not in allowed or not allowed[key](value):
            what = "this value" if key in allowed else "this key"
            is_mount = key in ("mount", "mounts", "volumes")
            advice = (
                _MOUNT_ADVICE if is_mount else "remove it; `encamp help namespaces` lists what is allowed"
            )
            report.below("config").error(key, f"{what} is not allowed {_WHERE}", advice)


def _check_files(task: Task, space: Namespace, report: Report) -> None:
    """Paths need no rule: in every namespace, nodes keep templates and artifacts inside the allocation."""
    for mount in task.volume_mounts:
        report.need(
            mount.propagation_mode == "private",
            "volume_mount",
            f'propagation_mode must be "private" {_WHERE}',
        )
    for artifact in task.artifacts:
        # the node downloads it, so any other URL could name a service that only the node can reach
        is_verified = _HTTPS.match(artifact.source) is not None and not artifact.insecure
        report.need(
            is_verified or artifact.is_folder,
            "artifact",
            f"the source must begin with https://, without `insecure`, {_WHERE}",
        )
    for template in task.templates:
        is_plain = not _is_on_host(task, space) or template.uid == template.gid == -1
        report.need(is_plain, "template", f"uid and gid are not allowed with {task.driver} {_WHERE}")


def _check_services(services: tuple[Service, ...], labels: set[str], report: Report) -> None:
    """Allow checks only on the group's ports: the agent sends them from the node's network, and shows responses."""
    for service in services:
        for check in (each for each in service.checks if each.type != "script"):
            is_own_port = check.address_mode == "alloc" or (check.port_label or service.port_label) in labels
            # it connects inside the allocation's network. Without one, the node lets it reach no other port
            is_own_port |= bool(service.routes) and not check.address_mode
            message = f"a check may connect only to a port of its group {_WHERE}"
            advice = "name the port by its label, and remove `address`"
            report.need(is_own_port and not service.address, step("service", service.name), message, advice)


def _check_registrations(group: TaskGroup, report: Report) -> None:
    """Allow services to name only their own allocation, because proxies connect to them from a node's network."""
    for task in (None, *group.tasks):
        labels = {"", *port_labels(group), *(task.port_labels if task else ())}
        outer = report.below(step("task", task.name)) if task else report
        for service in (task or group).services:
            inner = outer.below(step("service", service.name))
            check_service_name(service, inner)
            # `_check_services` has reported the address of a service with such a check
            if service.address and all(each.type == "script" for each in service.checks):
                inner.error("address", f"a service may name only its own allocation {_WHERE}", "remove it")
            # the service of a sidecar or a gateway names a port inside the allocation
            is_port_inside_alloc = (
                service.address_mode in (*ALLOC_MODES, "driver") or service.connect is not None
            )
            is_port_inside_alloc |= bool(service.routes) and group.has_own_network
            message = f"a service may name only a port of its group {_WHERE}"
            inner.need(
                is_port_inside_alloc or service.port_label in labels,
                "port",
                message,
                "name the port by its label",
            )
            if (gateway := service.connect.gateway if service.connect else None) is not None:
                message = (
                    f"a terminating gateway is not allowed {_WHERE}: it connects from the node's network"
                )
                inner.need(gateway.terminating is None, "connect", message, "give the service a sidecar")
                message = f"an ingress gateway may not listen in the node's network {_WHERE}"
                avoids_node_network = gateway.ingress is None or group.has_own_network
                inner.need(
                    avoids_node_network,
                    "connect",
                    message,
                    'write network { mode = "bridge" }, with a dynamic port',
                )


def check_service_name(service: Service, report: Report) -> None:
    """The proxies of all nodes connect to the instances with such a name."""
    message = f'a name that ends with "{PROXY_SUFFIX}" is not allowed {_WHERE}'
    report.need(not service.name.lower().endswith(PROXY_SUFFIX), "name", message)
    report.need(not service.alias.lower().endswith(PROXY_SUFFIX), "alias", message)
