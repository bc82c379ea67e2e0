"""Rules for services and checks. Pure."""

import re
from collections import Counter
from collections.abc import Collection, Sequence

from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.routes import check_service_routes
from daemon.model.job import Task, TaskGroup
from daemon.model.networking.service import ALLOC_MODES, Check, Service
from daemon.model.policies import SECOND
lazy from daemon.model.networking.addresses import parse_ip

SERVICE_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?\Z")
_TYPES = ("http", "tcp", "grpc", "script")
_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "CONNECT")
_PROTOCOLS = ("http", "https")
_ON_UPDATE = ("require_healthy", "ignore_warnings", "ignore")


def port_labels(group: TaskGroup) -> set[str]:
    return {port.label for each in group.networks for port in (*each.reserved_ports, *each.dynamic_ports)}


def check_group_services(group: TaskGroup, report: Report) -> None:
    """Check the services of a group and of its tasks."""
    _check_services(group, None, report)
    _check_script_tasks(group.services, [task.name for task in group.tasks], report)
    for task in group.tasks:
        inner = report.below(step("task", task.name))
        _check_services(group, task, inner)
        if task.lifecycle is not None and task.lifecycle.wait_for_checks:
            main_services = (
                each for other in group.tasks if other.lifecycle is None for each in other.services
            )
            has_checks = any(each.checks for each in (*group.services, *main_services))
            message = "wait_for_checks needs the hook poststart, and a check in the group or in a main task"
            inner.need(has_checks and task.lifecycle.hook == "poststart", "lifecycle", message)
        _check_script_tasks(task.services, [task.name], inner)


def _check_script_tasks(services: Sequence[Service], tasks: Sequence[str], report: Report) -> None:
    """Each script needs one of these tasks to run in."""
    for at, service in enumerate(services):
        for position, check in enumerate(service.checks):
            is_task_known = check.task_name in tasks if check.task_name else len(tasks) == 1
            if check.type == "script" and not is_task_known:
                message = (
                    f'the script cannot run in the task "{check.task_name}"'
                    if check.task_name
                    else "a script check of a group needs the task in which it runs"
                )
                inner = report.below(f"service[{at}]").below(f"check[{position}]")
                inner.error("task", message, f"set task to one of: {', '.join(tasks)}")


def _check_services(group: TaskGroup, task: Task | None, report: Report) -> None:
    services = (task or group).services
    seen = Counter((service.name, service.port_label) for service in services)
    for at, service in enumerate(services):
        inner = report.below(f"service[{at}]")
        if seen[(service.name, service.port_label)] > 1:
            message = f'the service "{service.name}" with port "{service.port_label}" is given twice'
            inner.error("", message, "give each its own name or port")
        check_service(group, task, service, inner)
        for key, value in (("canary_tags", service.canary_tags), ("canary_meta", service.canary_meta)):
            if value and not (group.update and group.update.canary):
                message = f"{key} has no effect: the group has no canaries"
                inner.warn(key, message, "set canary in the update block")


def check_service(group: TaskGroup, task: Task | None, service: Service, report: Report) -> None:
    """Check one service of a task, or of the group."""
    labels = port_labels(group) | set(task.port_labels if task else ())
    modes: tuple[str, ...] = ("auto", "host")
    if task:
        modes += ("driver",)
    elif group.has_own_network:
        modes += ALLOC_MODES
    if group.uses_private_network:
        report.need(
            "alloc_ipv6" not in (service.address_mode, *(check.address_mode for check in service.checks)),
            "address_mode",
            'the private network has no IPv6 addresses: use address_mode = "alloc"',
        )
    one_of(report, "provider", service.provider, ("consul", "nomad"))
    if not report.defers(service.name) and not SERVICE_NAME.match(service.name):
        message = f'"{service.name}" is not a valid service name'
        report.error("name", message, "1 to 63 letters, digits and dashes, with no dash at either end")
    if service.alias or service.alias_tags:
        is_valid = bool(SERVICE_NAME.match(service.alias)) and service.alias != service.name
        report.need(is_valid, "alias", "alias must be another name, of 1 to 63 letters, digits and dashes")
    if service.address_mode in ALLOC_MODES and "alloc" not in modes:
        message = "this address_mode needs an allocation with its own network namespace"
        report.error(
            "address_mode",
            message,
            'use network { mode = "bridge" } in the group, and declare the service in the group',
        )
    else:
        one_of(report, "address_mode", service.address_mode, modes)
    if service.address and service.address_mode != "auto":
        message = 'address can be set only with the address_mode "auto"'
        report.error("address_mode", message, "remove address or address_mode")
    if _is_unspecified(service.address):
        message = f"clients cannot connect to {service.address}"
        report.error("address", message, "remove address to register the node's address")
    _check_port(service.port_label, labels, report)
    if service.routes:
        check_service_routes(group, service, has_label=service.port_label in labels, report=report)
    for at, check in enumerate(service.checks):
        _check_check(check, service, labels, modes, report.below(f"check[{at}]"))


def _is_unspecified(text: str) -> bool:
    address = parse_ip(text)
    return address is not None and address.is_unspecified


def _check_port(port: str, labels: Collection[str], report: Report) -> None:
    if not port or port in labels or report.defers(port):
        return
    if port.isdecimal():
        report.need(1 <= int(port) <= 65535, "port", f"a port must be between 1 and 65535, not {port}")
        return
    known = ", ".join(sorted(labels))
    advice = f"there are: {known}" if known else f'network {{ port "{port}" {{}} }} in the group'
    report.error("port", f'the group has no port "{port}"', advice)


def _check_check(
    check: Check, service: Service, labels: Collection[str], modes: Collection[str], report: Report
) -> None:
    if check.type not in _TYPES:
        given = f'"{check.type}"' if check.type else "without a type"
        report.error("type", f"there is no check {given}", 'types: "http", "tcp", "grpc" and "script"')
    _check_port(check.port_label, labels, report)
    if check.expose:
        has_sidecar = service.connect is not None and service.connect.sidecar_service is not None
        report.need(
            has_sidecar, "expose", "only the checks of a service with a sidecar_service can be exposed"
        )
    if check.type == "script":
        report.need(bool(check.command) or check.from_image, "command", "a script check needs a command")
        report.need(not (check.command and check.from_image), "from_image", "from_image replaces the command")
    else:
        report.need(
            bool(check.port_label or service.port_label or check.expose), "port", "a check needs a port"
        )
        report.need(
            not (check.command or check.args or check.from_image),
            "command",
            "only a script check runs a command",
        )
    one_of(
        report,
        "address_mode",
        check.address_mode or "host",
        tuple(each for each in modes if each != "auto"),
    )
    for key, value in (("interval", check.interval_ns), ("timeout", check.timeout_ns)):
        report.need(value >= SECOND, key, f"a check needs {key}, of at least 1s", f'{key} = "10s"')
    if check.start_interval_ns or check.start_period_ns:
        message = "start_interval and start_period need each other, and must be at least 1s"
        report.need(min(check.start_interval_ns, check.start_period_ns) >= SECOND, "start_interval", message)
    one_of(report, "on_update", check.on_update, _ON_UPDATE)
    for key, count in (
        ("success_before_passing", check.success_before_passing),
        ("failures_before_critical", check.failures_before_critical),
    ):
        report.need(count >= 0, key, f"{key} cannot be negative")
    if check.type == "http":
        for key, text, known in (
            ("method", check.method, _METHODS),
            ("protocol", check.protocol, _PROTOCOLS),
        ):
            if not report.defers(text):
                one_of(report, key, text, known)
        is_url = "://" in check.path.partition("?")[0]
        report.need(bool(check.path) and not is_url, "path", "an http check needs a path", 'path = "/health"')
        _check_header(check, report)
    restart = check.check_restart
    if restart is not None:
        inner = report.below("check_restart")
        inner.need(restart.limit >= 0, "limit", "limit cannot be negative")
        inner.need(restart.grace_ns >= 0, "grace", "grace cannot be negative")
        message = 'check_restart cannot be used on a check with on_update = "ignore"'
        inner.need(not (restart.limit and check.may_fail), "", message, "remove one of them")


def _check_header(check: Check, report: Report) -> None:
    """A header that cannot be sent would make every check fail."""
    for name, values in check.header.items():
        good = re.fullmatch(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+", name)
        report.need(good is not None, "header", f'"{name}" is not a valid header name')
        fits = all("\r" not in value and "\n" not in value and "\0" not in value for value in values)
        report.need(fits, "header", f'the value of "{name}" contains a line break')
