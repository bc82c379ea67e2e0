"""Rules for the routes of services. Pure."""

import re
from collections import Counter
lazy from ipaddress import ip_network

from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report, step
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.mapped_ports import is_undecided
from daemon.model.networking.route import BY_ADDRESS, BY_COOKIE, NO_TLS, TLS_MODES, Route
from daemon.model.networking.service import Service

_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_HOST = re.compile(rf"(?=.{{1,253}}\Z)(?:{_LABEL}\.)*(?=[a-z]){_LABEL}")
#: these characters have no special meaning in a URL, or for Caddy.
_PATH = re.compile(r"/|(?=.{1,256}\Z)(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9._~@:+=,-]+)+")
_VARIABLE = re.compile(r"[A-Za-z0-9_~./-]{1,128}")
_STATUS = re.compile("[2-5]([0-9]{2}|xx)")
_CLAIMS_MAX, _NETWORKS_MAX, _STATUSES_MAX = 100, 256, 50


def check_job_routes(job: Job, report: Report) -> None:
    """The rules between the routes of a job."""
    if not (claims := job.claims):
        return
    message = "the launches of a periodic or parameterized job cannot have routes: all would claim the same requests"
    report.need(job.periodic is None and job.parameterized_job is None, "", message)
    report.need(len(claims) <= _CLAIMS_MAX, "", f"a job can have at most {_CLAIMS_MAX} routes and redirects")
    for id_, count in Counter(each.route.id for each in claims).items():
        report.need(
            count == 1,
            "",
            f"two routes claim the requests for {id_}",
            "give one of them another host or path",
        )
    for group in job.task_groups:
        may_have_replicas = group.count > 1 or group.target or job.type is JobType.SYSTEM
        if group.routed and may_have_replicas:
            _check_template_restarts(group, report.below(step("group", group.name)))


def _check_template_restarts(group: TaskGroup, report: Report) -> None:
    for task in group.tasks:
        if task.lifecycle is not None and not task.lifecycle.sidecar:
            continue
        for template in task.templates:
            # a text without an action, and one that is rendered once, never changes
            may_change = not template.once and (template.source or template.left_delimiter in template.data)
            if may_change and template.change_mode == "restart" and not template.rolling:
                report.below(step("task", task.name)).warn(
                    "",
                    f"a change of the template {template.destination!r} restarts all instances at once, "
                    "which interrupts the group's routes",
                    "set rolling = true in the template",
                )


def check_service_routes(group: TaskGroup, service: Service, *, has_label: bool, report: Report) -> None:
    """`has_label`: the service's port is one of the group."""
    message = "the name of a service with a route cannot be interpolated on the node"
    report.need("${" not in service.name, "name", message, "use a variable of the job file instead")
    report.need(not service.address, "address", "a route reaches only its own allocations", "remove address")
    message = "a route needs the label of a port of its group or, in bridge mode, a port number"
    is_inside = group.has_own_network and service.port_label.isdecimal()
    report.need(
        has_label or is_inside, "port", message, 'port = "http", with network { port "http" {} } in the group'
    )
    segments = [segment for each in group.networks for segment in each.segments]
    message = "the ingress nodes cannot reach a group whose networks are all internal"
    report.need(
        not (segments and all(each.internal for each in segments)), "", message, "add a network that is not"
    )
    ports = (port for each in group.networks for port in (*each.reserved_ports, *each.dynamic_ports))
    is_published = has_label or any(
        str(each.to or each.value) == service.port_label and (each.private or is_undecided(each))
        for each in ports
    )
    for at, route in enumerate(service.routes):
        inner = report.below(f"route[{at}]")
        check_route(route, inner)
        if is_published and (route.allow or route.basic_auth):
            message = (
                f'clients that reach the port "{service.port_label}" on a node bypass allow and basic_auth'
            )
            inner.warn(
                "", message, "use bridge mode without a port block, and give the service a port number"
            )
        if (
            route.is_protected
            and at < _CLAIMS_MAX
            and (address := _unprotected_address(route, service.routes))
        ):
            inner.warn(
                "",
                f"the service's pages of this route are also reachable without protection, at {address}",
                "add a route with the same allow and basic_auth for that address",
            )
        if route.canary_percent and not (group.update and group.update.canary):
            message = "canary_percent has no effect: the group has no canaries"
            inner.warn("canary_percent", message, "set canary in the update block")


def _unprotected_address(protected: Route, routes: tuple[Route, ...]) -> str | None:
    """Where another of a service's routes leads to the protected pages."""
    if protected.strips_prefix:
        return None  # the service tells such requests apart by X-Forwarded-Prefix
    routes = routes[:_CLAIMS_MAX]
    for other in routes:
        # a protected route below the other one is the remedy that the warning suggests
        is_below_other = protected.id.startswith(f"{other.id}/")
        if is_below_other or _is_as_strict(other, protected) or not other.strips_prefix:
            continue
        address = other.id + protected.path.lower().rstrip("/")
        matching = [route for route in routes if f"{address}/".startswith(f"{route.id}/")]
        if max(matching, key=lambda route: len(route.id), default=None) is other:
            return address
    return None


def _is_as_strict(route: Route, protected: Route) -> bool:
    keeps_out = not protected.allow or (bool(route.allow) and set(route.allow) <= set(protected.allow))
    return keeps_out and protected.basic_auth in ("", route.basic_auth)


def check_route(route: Route, report: Report) -> None:
    advice = 'write a name such as "shop.example.com", in ASCII, without a scheme, port or wildcard'
    for key, host in (("host", route.host), *(("redirect_from", each) for each in route.redirect_from)):
        report.need(bool(_HOST.fullmatch(host)), key, f"{host[:260]!r} is not a valid host name", advice)
    advice = (
        'write a prefix such as "/api", of ASCII letters, digits and ._~@:+=,-; it matches all paths below it'
    )
    report.need(
        bool(_PATH.fullmatch(route.path)), "path", f"{route.path[:260]!r} is not a valid path", advice
    )
    if route.strip_path and route.path == "/":
        report.warn("strip_path", "strip_path has no effect without a path")
    is_variable = "/" in route.tls and bool(_VARIABLE.fullmatch(route.tls))
    message = f'tls is "acme", "cluster", "none" or a variable\'s path with a slash, not {route.tls[:140]!r}'
    report.need(route.tls in TLS_MODES or is_variable, "tls", message)
    _check_limits(route, report)
    one_of(report, "protocol", route.protocol, ("http", "h2c"))
    message = "a public route cannot have allow or basic_auth"
    report.need(not (route.public and route.is_protected), "public", message, "remove public, or those keys")
    if route.basic_auth:
        message = "basic_auth must be the path of a variable, whose items are user names with their passwords"
        report.need(bool(_VARIABLE.fullmatch(route.basic_auth)), "basic_auth", message)
        if route.tls == NO_TLS:
            report.warn("basic_auth", 'with tls = "none", clients send their passwords unencrypted')
        elif not route.redirect_http:
            report.warn(
                "basic_auth", "with redirect_http = false, clients can send their passwords unencrypted"
            )
    if route.sticky:
        one_of(report, "sticky", route.sticky, (BY_COOKIE, BY_ADDRESS))
    report.need(
        not (route.sticky == BY_ADDRESS and route.canary_percent),
        "sticky",
        "canary_percent would send some requests of each address to another instance",
        'use sticky = "cookie", or remove canary_percent',
    )
    report.need(
        0 <= route.canary_percent <= 100, "canary_percent", "canary_percent must be between 0 and 100"
    )
    report.need(
        len(route.allow) <= _NETWORKS_MAX, "allow", f"allow can have at most {_NETWORKS_MAX} networks"
    )
    for each in route.allow[:_NETWORKS_MAX]:
        report.need(
            _is_network(each), "allow", f"{each[:60]!r} is not an address or a network such as 10.0.0.0/8"
        )


def _check_limits(route: Route, report: Report) -> None:
    message = "max_error_percent must be between 1 and 100"
    report.need(1 <= route.max_error_percent <= 100, "max_error_percent", message)
    message = f"error_statuses can have at most {_STATUSES_MAX} entries"
    report.need(len(route.error_statuses) <= _STATUSES_MAX, "error_statuses", message)
    for status in route.error_statuses[:_STATUSES_MAX]:
        message = f"{status[:20]!r} is not a status such as 403, or a class such as 4xx"
        report.need(bool(_STATUS.fullmatch(status)), "error_statuses", message)
    for key, limit_ns in (
        ("response_timeout", route.response_timeout_ns),
        ("max_latency", route.max_latency_ns),
    ):
        report.need(limit_ns >= 0, key, f"{key} must not be negative")
    report.need(
        not (route.response_timeout_ns and route.protocol == "h2c"),
        "response_timeout",
        "Caddy cannot apply a response timeout to HTTP/2 without TLS",
        "use max_latency, or the deadlines of gRPC",
    )


def _is_network(text: str) -> bool:
    try:
        ip_network(text)
    except ValueError:
        return False
    return "%" not in text
