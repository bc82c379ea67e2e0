"""Builds the service registrations of an allocation, with addresses and interpolated texts. Pure.

Theory: a group's services are registered from the creation of its network until it is told to stop, and a task's
services while the task runs. `daemon.node.runner.hooks.services` derives that from the allocation's state; this module
computes the rest, once for each version of the allocation.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.job import Task
from daemon.model.networking.connect import PROXY_SUFFIX, SidecarService
from daemon.model.networking.service import ALLOC_MODES, Check, Service, ServiceInstance
from daemon.model.resources import AllocatedPort
from daemon.node.env.interpolate import Interpolator
from daemon.node.env.taskenv import INSIDE, EnvInput, task_environment
from daemon.node.runner.taskconfig import NodeView, Placed, driver_ports
from daemon.node.services.expanded import fault_of
from daemon.node.services.probes import Probe

#: the environment of a group's services needs a task, but none is meant.
_NO_TASK = Task(name="group", driver="")
#: a running task keeps such a name although it is not valid: earlier versions registered it, and clients may use it.
_HARMLESS = re.compile(r"[\w./-]+", re.ASCII)


class ServiceCheck(NamedTuple):
    """One check of a service instance. `group` and `service` are for display."""

    id: str
    group: str
    task: str
    service: str
    check: Check
    probe: Probe
    #: where it connects if it asks for the address of a task or an allocation that has none.
    on_node: tuple[str, int] = ("", 0)


class Registration(NamedTuple):
    """One service. `needs_task_address`: its address is that of the task itself, which is known when the task runs."""

    instance: ServiceInstance
    checks: tuple[ServiceCheck, ...]
    needs_task_address: bool = False
    #: the rule that it breaks after expansion, and whether it is left unregistered for that.
    fault: str = ""
    is_withheld: bool = False
    has_routes: bool = False


def registrations_of(
    placed: Placed, node: NodeView, rendered: Mapping[str, Mapping[str, str]]
) -> tuple[Registration, ...]:
    """All services of the group and of its tasks. `rendered`: by task, the variables that its templates have set."""
    found = [_registration(placed, None, each, node, {}) for each in placed.group.services]
    for service, own in list(zip(placed.group.services, found, strict=True)):
        found += _of_proxy(placed, service, own, node)
    first_of_tasks = len(found)
    for task in placed.group.tasks:
        found += [
            _registration(placed, task, each, node, rendered.get(task.name, {})) for each in task.services
        ]
    declared = (*found[: len(placed.group.services)], *found[first_of_tasks:])
    for service, own in zip(placed.group.all_services, declared, strict=True):
        if service.alias:
            id_, tags = f"{own.instance.id}-{service.alias}", service.alias_tags
            second = replace(own.instance, id=id_, service_name=service.alias, tags=tags, is_alias=True)
            found.append(own._replace(instance=second))
    return tuple(found)


def _of_proxy(placed: Placed, service: Service, own: Registration, node: NodeView) -> Iterator[Registration]:
    """Where the proxy accepts connections from the mesh. These instances share the checks of the service's own."""
    if (connect := service.connect) is None:
        return
    label, names = connect.port_label(service.name), interpolator_of(placed, None, node)
    port, sidecar = _port(placed, None, label), connect.sidecar_service or SidecarService()
    for name in connect.accepted(service.name):
        instance = replace(
            own.instance,
            id=f"{own.instance.id}-{name}{PROXY_SUFFIX}",
            service_name=name + PROXY_SUFFIX,
            # not those of the service: a load balancer would send plain requests to this port
            tags=tuple(map(names.text, sidecar.tags)),
            meta={names.text(key): names.text(value) for key, value in sidecar.meta.items()},
            address=_host_ip(port, node),
            port=_number(port, label),
        )
        yield Registration(instance, own.checks)


def local_endpoint(placed: Placed, service: Service, names: Interpolator) -> tuple[str, int]:
    """The address and port at which a service with a sidecar listens, inside its allocation."""
    assert service.connect is not None and service.connect.sidecar_service is not None
    proxy, label = service.connect.sidecar_service.proxy, names.text(service.port_label)
    port = proxy.local_service_port or inner_port(placed, label)
    return names.text(proxy.local_service_address), port


def inner_port(placed: Placed, label: str) -> int:
    """The number of a port inside the allocation's network."""
    return _number(_port(placed, None, label), label, inside=True)


def still_listed(before: Collection[ServiceInstance], after: Collection[Registration]) -> set[str]:
    """Ids of the checks whose instances continue one that was listed before an in-place update.

    An instance gets another id when the update moves it to another port label, or between a task and its group.
    """
    ids = {each.instance.id for each in after}
    known = {each.id for each in before}
    kept = {each.id for each in before if each.is_usable}
    moved = {each.service_name for each in before if each.is_usable and each.id not in ids}
    return {
        check.id
        for instance, checks, *_ in after
        if instance.id in kept or (instance.id not in known and instance.service_name in moved)
        for check in checks
    }


def interpolator_of(placed: Placed, task: Task | None, node: NodeView) -> Interpolator:
    """The interpolator for the texts of a task, or of the group."""
    source = EnvInput(
        alloc=placed.alloc,
        job=placed.job,
        group=placed.group,
        task=task or _NO_TASK,
        facts=node.facts,
        paths=INSIDE,
        host_ip=node.host_ip,
        driver_ports=driver_ports(task.config) if task is not None else {},
    )
    return task_environment(source)[1]


def _registration(
    placed: Placed, task: Task | None, service: Service, node: NodeView, rendered: Mapping[str, str]
) -> Registration:
    names, alloc = interpolator_of(placed, task, node).with_env(rendered), placed.alloc
    name, label = names.text(service.name), names.text(service.port_label)
    is_canary = alloc.deployment_status is not None and alloc.deployment_status.canary
    tags = service.canary_tags if is_canary and service.canary_tags else service.tags
    meta = service.canary_meta if is_canary and service.canary_meta else service.meta
    port = _port(placed, task, label)
    of_task = service.address_mode == "driver"
    of_alloc = service.address_mode in ALLOC_MODES
    if (placed.job.restricted or service.routes) and label and port is None:
        # a number: at the node's address it would be somebody else's port
        of_alloc = not of_task
    address = names.text(service.address) or (
        own_address(placed, service.address_mode) if of_alloc else _host_ip(port, node)
    )
    owner = task.name if task is not None else f"group-{placed.group.name}"
    instance = ServiceInstance(
        id=f"_nomad-task-{alloc.id}-{owner}-{name}-{label}",
        service_name=name,
        namespace=alloc.namespace,
        node_id=node.facts.id,
        datacenter=node.facts.datacenter,
        job_id=alloc.job_id,
        alloc_id=alloc.id,
        task=task.name if task is not None else "",
        tags=tuple(map(names.text, tags)),
        meta={names.text(key): names.text(value) for key, value in meta.items()},
        address=address,
        nomad_only=service.nomad_only and service.provider == "nomad",
        port=port_in_task(task, port, label) if of_task else _number(port, label, inside=of_alloc),
    )
    checks = _checks(placed, task, service, instance, names, node)
    fault = fault_of(placed, task, service, names)
    is_withheld = bool(fault) and (placed.job.restricted or not _HARMLESS.fullmatch(name))
    return Registration(instance, checks, of_task, fault, is_withheld, has_routes=bool(service.routes))


def _checks(
    placed: Placed,
    task: Task | None,
    service: Service,
    instance: ServiceInstance,
    names: Interpolator,
    node: NodeView,
) -> tuple[ServiceCheck, ...]:
    label = names.text(service.port_label)
    port = _port(placed, task, label)
    checks = []
    for at, check in enumerate(service.checks):
        check_label = names.text(check.port_label)
        tested = _port(placed, task, check_label) if check_label else port
        inside = check.address_mode in ALLOC_MODES
        probe = _probe(
            check,
            names,
            host=own_address(placed, check.address_mode)
            if inside
            else names.text(service.address) or _host_ip(tested, node),
            port=port_in_task(task, tested, check_label or label)
            if check.address_mode == "driver"
            else _number(tested, check_label or label, inside=inside),
        )
        if check.expose and placed.network is not None:
            host, number = local_endpoint(placed, service, names)
            probe = replace(probe, host=host, port=number, network=placed.network.namespace)
        elif (service.routes or placed.job.rehearsal) and placed.network and not check.address_mode:
            # where the requests arrive. The node does not reach a copy in any other way
            number = _number(tested, check_label or label, inside=True)
            probe = replace(
                probe,
                host="127.0.0.1",
                fallback_host=placed.network.address,
                port=number,
                network=placed.network.namespace,
            )
        elif inside or check.address_mode == "driver":
            probe = replace(probe, network=_private_namespace(placed))
        if check.type == "http" and service.routes and "host" not in map(str.lower, check.header):
            probe = replace(probe, route_host=service.routes[0].host)
        if check.type == "script":
            runs_in = task or placed.group.task(check.task_name) or placed.group.tasks[0]
            # expanded when it runs: only the task's driver knows which paths the task sees
            argv = () if check.from_image else (check.command, *check.args)
            probe = replace(probe, task=runs_in.name, argv=argv)
        on_node = probe.host, probe.port
        if placed.job.restricted:
            # any other port of the node is somebody else's
            probe = replace(probe, keeps_port=True)
            on_node = _host_ip(tested, node), tested.value if tested is not None else 0
            if not (inside or probe.network or check.address_mode == "driver"):
                # a label may have been expanded or mapped to a number
                probe = replace(probe, host=on_node[0], port=on_node[1])
        # checks without a name of their own share one
        duplicates = sum(check.name == other.name for other in service.checks[:at])
        checks.append(
            ServiceCheck(
                id=f"{instance.id}/{check.name}" + (f"#{duplicates + 1}" if duplicates else ""),
                group=placed.alloc.name,
                task=instance.task,
                service=instance.service_name,
                check=replace(check, name=names.text(check.name)),
                probe=probe,
                on_node=on_node,
            )
        )
    return tuple(checks)


def _private_namespace(placed: Placed) -> str:
    """The node itself does not reach a private address, so a check of one runs in here; "": it has none."""
    network = placed.network
    return network.namespace if network is not None and network.bridge_address else ""


def _port(placed: Placed, task: Task | None, label: str) -> AllocatedPort | None:
    label = task.port_labels.get(label, label) if task is not None else label
    ports = placed.alloc.allocated_resources.shared.ports
    return next((port for port in ports if port.label == label), None)


def own_address(placed: Placed, mode: str = "alloc") -> str:
    """The allocation's own address; "" before its network exists."""
    status = placed.alloc.network_status
    if status is None:
        return ""
    return status.address_ipv6 if mode == "alloc_ipv6" else status.address


def _host_ip(port: AllocatedPort | None, node: NodeView) -> str:
    return node.host_ip if port is None or port.host_ip in ("", "0.0.0.0", "::") else port.host_ip


def _number(port: AllocatedPort | None, label: str, *, inside: bool = False) -> int:
    """The port's number, outside or inside of the task's own network."""
    if port is None:
        return int(label) if label.isdecimal() else 0
    return port.to if inside and port.to > 0 else port.value


def port_in_task(task: Task | None, port: AllocatedPort | None, label: str) -> int:
    """The port's number at the task's own address. Classic files say it in the driver's `port_map`."""
    mapped = driver_ports(task.config) if task is not None else {}
    return mapped.get(label) or _number(port, label, inside=True)


def _probe(check: Check, names: Interpolator, *, host: str, port: int) -> Probe:
    grpc_protocol = "https" if check.grpc_use_tls else "http"
    return Probe(
        type=check.type,
        host=host,
        port=port,
        interval_s=check.interval_ns / NS_PER_S,
        timeout_s=check.timeout_ns / NS_PER_S,
        start_period_s=check.start_period_ns / NS_PER_S,
        start_interval_s=check.start_interval_ns / NS_PER_S,
        protocol=grpc_protocol if check.type == "grpc" else names.text(check.protocol).lower(),
        method=names.text(check.method).upper(),
        path=names.text(check.path),
        header=tuple((name, names.text(value)) for name, values in check.header.items() for value in values),
        body=check.body,
        verifies=not check.tls_skip_verify,
        server_name=names.text(check.tls_server_name),
        grpc_service=names.text(check.grpc_service or ""),
    )
