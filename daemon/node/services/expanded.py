"""Checks services again after the node has expanded their `${...}`. Pure.

Theory: the servers cannot check a value that only the node knows, so their rules skip it. The node applies the same
rules to the result.
"""

from collections.abc import Callable

from msgspec.structs import replace

from daemon.model.base import encode
from daemon.model.job import Task
from daemon.model.networking.connect import Connect, GatewayService, Upstream
from daemon.model.networking.service import Check, Service
from daemon.node.env.interpolate import Interpolator
from daemon.node.runner.taskconfig import Placed
lazy from daemon.jobspec.rules.connect import check_connect
lazy from daemon.jobspec.rules.problem import Report
lazy from daemon.jobspec.rules.restricted import check_service_name
lazy from daemon.jobspec.rules.services import check_service

_Expand = Callable[[str], str]
_CHARS_MAX = 300


def fault_of(placed: Placed, task: Task | None, service: Service, names: Interpolator) -> str:
    """The first rule that the expanded service breaks; "": none. `task`: None for a service of the group."""
    if b"${" not in encode(service):
        return ""
    before, after = Report(), Report(is_expanded=True)
    for each, report in ((service, before), (_expanded(service, names.text), after)):
        check_service(placed.group, task, each, report)
        if task is None:
            check_connect(placed.job, replace(placed.group, services=(each,)), report)
        if placed.job.restricted:
            check_service_name(each, report)
    # a stored job may break a rule that is newer than the job
    found = next(
        (each for each in after.problems if each not in before.problems and not each.is_warning), None
    )
    if found is None:
        return ""
    said = f'The service "{service.name}" is not valid after expansion: {found.message[:_CHARS_MAX]}'
    return "".join(each if each.isprintable() else " " for each in said)


def _expanded(service: Service, text: _Expand) -> Service:
    """The service with all values that have a rule."""
    return replace(
        service,
        name=text(service.name),
        port_label=text(service.port_label),
        address=text(service.address),
        checks=tuple(_check(each, text) for each in service.checks),
        connect=_connect(service.connect, text) if service.connect is not None else None,
    )


def _check(check: Check, text: _Expand) -> Check:
    return replace(
        check,
        port_label=text(check.port_label),
        protocol=text(check.protocol).lower(),
        method=text(check.method).upper(),
        path=text(check.path) or "/",
        header={name: tuple(map(text, values)) for name, values in check.header.items()},
    )


def _connect(connect: Connect, text: _Expand) -> Connect:
    if (sidecar := connect.sidecar_service) is not None:
        proxy = replace(
            sidecar.proxy,
            local_service_address=text(sidecar.proxy.local_service_address),
            upstreams=tuple(_upstream(each, text) for each in sidecar.proxy.upstreams),
        )
        return replace(connect, sidecar_service=replace(sidecar, proxy=proxy))
    if connect.gateway is None or (ingress := connect.gateway.ingress) is None:
        return connect
    listeners = tuple(
        replace(listener, services=tuple(GatewayService(name=text(each.name)) for each in listener.services))
        for listener in ingress.listeners
    )
    return replace(connect, gateway=replace(connect.gateway, ingress=replace(ingress, listeners=listeners)))


def _upstream(upstream: Upstream, text: _Expand) -> Upstream:
    return replace(
        upstream,
        destination_name=text(upstream.destination_name),
        destination_namespace=text(upstream.destination_namespace),
        local_bind_address=text(upstream.local_bind_address),
    )
