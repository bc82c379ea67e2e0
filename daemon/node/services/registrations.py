"""Which services an allocation has, with their addresses and with all texts interpolated for its node. Pure.

Theory: a group's services stand from the moment when its network exists until it is told to stop, and a task's services
as long as the task runs. So what an allocation offers follows from its state alone
(`daemon.node.runner.hooks.services`); this module computes the rest once for each version of the allocation.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.job import Task
from daemon.model.resources import AllocatedPort
from daemon.model.service import ALLOC_MODES, Check, Service, ServiceInstance
from daemon.node.env.interpolate import Interpolator
from daemon.node.env.taskenv import INSIDE, EnvInput, task_environment
from daemon.node.runner.taskconfig import NodeView, Placed, driver_ports
from daemon.node.services.probes import Probe

#: the environment of a group's services needs a task, but none is meant.
_NO_TASK = Task(name="group", driver="")
_SECOND = 1_000_000_000


class Watched(NamedTuple):
    """One check of a service. `group`, `service`: for people."""

    id: str
    group: str
    task: str
    service: str
    check: Check
    probe: Probe


class Registration(NamedTuple):
    """One service. `needs_task_address`: its address is that of the task itself, which is known when the task runs."""

    instance: ServiceInstance
    checks: tuple[Watched, ...]
    needs_task_address: bool = False


def offers(
    placed: Placed, node: NodeView, rendered: Mapping[str, Mapping[str, str]]
) -> tuple[Registration, ...]:
    """All services of the group and of its tasks. `rendered`: by task, the variables that its templates have set."""
    found = [_offer(placed, None, each, node, {}) for each in placed.group.services]
    for task in placed.group.tasks:
        found += [_offer(placed, task, each, node, rendered.get(task.name, {})) for each in task.services]
    return tuple(found)


def still_listed(before: Collection[ServiceInstance], after: Collection[Registration]) -> set[str]:
    """Ids of the checks whose instances continue one that was listed before an in-place update.

    An instance gets another id when the update moves it to another port label, or between a task and its group.
    """
    ids = {offer.instance.id for offer in after}
    known = {each.id for each in before}
    kept = {each.id for each in before if each.is_usable}
    moved = {each.service_name for each in before if each.is_usable and each.id not in ids}
    return {
        watched.id
        for instance, checks, _ in after
        if instance.id in kept or (instance.id not in known and instance.service_name in moved)
        for watched in checks
    }


def texts_of(placed: Placed, task: Task | None, node: NodeView) -> Interpolator:
    """What fills in the variables in texts of a task, or of the group."""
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


def _offer(
    placed: Placed, task: Task | None, service: Service, node: NodeView, rendered: Mapping[str, str]
) -> Registration:
    texts, alloc = texts_of(placed, task, node).with_env(rendered), placed.alloc
    name, label = texts.text(service.name), texts.text(service.port_label)
    is_canary = alloc.deployment_status is not None and alloc.deployment_status.canary
    tags = service.canary_tags if is_canary and service.canary_tags else service.tags
    meta = service.canary_meta if is_canary and service.canary_meta else service.meta
    port = _port(placed, task, label)
    of_task = service.address_mode == "driver"
    of_alloc = service.address_mode in ALLOC_MODES
    address = texts.text(service.address) or (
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
        tags=tuple(map(texts.text, tags)),
        meta={texts.text(key): texts.text(value) for key, value in meta.items()},
        address=address,
        port=port_in_task(task, port, label) if of_task else _number(port, label, inside=of_alloc),
    )
    checks = []
    for at, check in enumerate(service.checks):
        own = texts.text(check.port_label)
        tested = _port(placed, task, own) if own else port
        inside = check.address_mode in ALLOC_MODES
        probe = _probe(
            check,
            texts,
            host=own_address(placed, check.address_mode)
            if inside
            else texts.text(service.address) or _host_ip(tested, node),
            port=port_in_task(task, tested, own or label)
            if check.address_mode == "driver"
            else _number(tested, own or label, inside=inside),
        )
        # checks without a name of their own share one
        twins = sum(check.name == other.name for other in service.checks[:at])
        checks.append(
            Watched(
                id=f"{instance.id}/{check.name}" + (f"#{twins + 1}" if twins else ""),
                group=alloc.name,
                task=instance.task,
                service=name,
                check=replace(check, name=texts.text(check.name)),
                probe=probe,
            )
        )
    return Registration(instance, tuple(checks), of_task)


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


def _probe(check: Check, texts: Interpolator, *, host: str, port: int) -> Probe:
    return Probe(
        type=check.type,
        host=host,
        port=port,
        interval_s=check.interval_ns / _SECOND,
        timeout_s=check.timeout_ns / _SECOND,
        protocol=texts.text(check.protocol).lower(),
        method=texts.text(check.method).upper(),
        path=texts.text(check.path),
        header=tuple((name, texts.text(value)) for name, values in check.header.items() for value in values),
        body=check.body,
        verifies=not check.tls_skip_verify,
    )
