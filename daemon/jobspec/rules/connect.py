"""Rules for the `connect` blocks of a group. Pure."""

from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.services import SERVICE_NAME
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.connect import LOOPBACK, Gateway, SidecarService
from daemon.model.networking.service import Service
lazy from daemon.model.networking.addresses import parse_ip

_BRIDGE = 'network { mode = "bridge" }'


class _Ports:
    """The ports of a group, and those at which its proxy listens."""

    def __init__(self, group: TaskGroup) -> None:
        self.by_label = {
            port.label: port
            for each in group.networks
            for port in (*each.reserved_ports, *each.dynamic_ports)
        }
        #: label or number -> what listens there.
        self._used: dict[str | int, str] = {}

    def number(self, report: Report, key: str, port: int, user: str = "") -> None:
        """Check a port's number. `user`: what listens there, if the proxy does."""
        if not 1 <= port <= 65535:
            report.error(key, f"{key} must be between 1 and 65535" + (f", not {port}" if port else ""))
        elif user:
            self.claim(report, key, port, user)

    def label(self, report: Report, key: str, label: str, user: str) -> None:
        """Check the label of a port at which the proxy listens."""
        if label in self.by_label:
            self.claim(report, key, self.inside(label) or label, user)
        else:
            report.error(key, f'the group has no port "{label}"', f'add port "{label}" {{}} to its network')

    def inside(self, label: str) -> int:
        """The number of a port inside the allocation; 0: it is dynamic."""
        port = self.by_label.get(label)
        if port is None:
            return int(label) if label.isdecimal() else 0
        return port.to if port.to > 0 else port.value

    def claim(self, report: Report, key: str, port: str | int, user: str) -> None:
        """Report a port that something else listens on."""
        if port in self._used and not user == self._used[port] == "an exposed path":
            report.error(key, f"port {port} is already used by {self._used[port]}", "choose another port")
        self._used.setdefault(port, user)


def check_connect(job: Job, group: TaskGroup, report: Report) -> None:
    """Check the services of a group that are in the mesh."""
    for task in group.tasks:
        for at, service in enumerate(task.services):
            if service.connect is not None:
                place = report.below(step("task", task.name), f"service[{at}]")
                place.error(
                    "connect", "only a group's service can have a connect block", "move it to the group"
                )
    if not group.connects:
        return
    ports, names = _Ports(group), set()
    for at, service in enumerate(group.services):
        if (connect := service.connect) is None:
            continue
        inner = report.below(f"service[{at}]")
        message = "the servers sign certificates for this name, so it cannot be interpolated on the node"
        inner.need("${" not in service.name, "name", message, "use a variable of the job file instead")
        inner.need(
            service.name not in names, "name", f'the group has two services "{service.name}" in the mesh'
        )
        names.add(service.name)
        inner = inner.below("connect")
        if connect.sidecar_service is not None and connect.gateway is None:
            message = "a service with a sidecar needs an allocation with its own network namespace"
            inner.need(group.has_own_network, "", message, f"write {_BRIDGE} in the group")
            _check_sidecar(service, connect.sidecar_service, ports, inner.below("sidecar_service"))
        elif connect.gateway is not None and connect.sidecar_service is None:
            message = "a gateway runs until it is stopped, so its group needs a task in a batch job"
            inner.need(bool(group.tasks) or job.type in (JobType.SERVICE, JobType.SYSTEM), "", message)
            has_network = bool(group.networks) and group.networks[0].mode != "none"
            inner.need(has_network, "", "a gateway needs a network block", f"write {_BRIDGE} in the group")
            _check_gateway(connect.gateway, ports, inner.below("gateway"))
        else:
            inner.error("", "a connect block needs either sidecar_service or gateway", "sidecar_service {}")


def _check_sidecar(service: Service, sidecar: SidecarService, ports: _Ports, report: Report) -> None:
    proxy, inner = sidecar.proxy, report.below("proxy")
    if proxy.local_service_port:
        ports.number(inner, "local_service_port", proxy.local_service_port)
    _check_address(inner, "local_service_address", proxy.local_service_address)
    service_port = proxy.local_service_port or ports.inside(service.port_label) or service.port_label
    for at, upstream in enumerate(proxy.upstreams):
        place = inner.below(f"upstreams[{at}]")
        _check_name(place, "destination_name", upstream.destination_name, may_interpolate=True)
        _check_address(place, "local_bind_address", upstream.local_bind_address)
        place.need(
            "/" not in upstream.destination_namespace, "destination_namespace", "a namespace has no slash"
        )
        if upstream.local_bind_address in (LOOPBACK, "0.0.0.0"):
            ports.number(
                place,
                "local_bind_port",
                upstream.local_bind_port,
                f'the upstream "{upstream.destination_name}"',
            )
            message = f"port {service_port} is already used by the service itself"
            place.need(
                not service_port or upstream.local_bind_port != service_port,
                "local_bind_port",
                message,
                "choose another port",
            )
        else:
            ports.number(place, "local_bind_port", upstream.local_bind_port)
    if sidecar.port:
        ports.label(report, "port", sidecar.port, f'the sidecar of "{service.name}"')
    for at, path in enumerate(proxy.expose.paths if proxy.expose else ()):
        place = inner.below("expose", f"path[{at}]")
        place.need(
            path.path.startswith("/"), "path", "an exposed path begins with a slash", 'path = "/metrics"'
        )
        place.need(path.protocol == "http", "protocol", 'only the protocol "http" can be exposed')
        ports.number(place, "local_path_port", path.local_path_port)
        ports.label(place, "listener_port", path.listener_port, "an exposed path")


def _check_gateway(gateway: Gateway, ports: _Ports, report: Report) -> None:
    if gateway.ingress is not None and gateway.terminating is None:
        report.need(bool(gateway.ingress.listeners), "ingress", "an ingress gateway needs a listener")
        for at, listener in enumerate(gateway.ingress.listeners):
            place = report.below("ingress", f"listener[{at}]")
            ports.number(place, "port", listener.port, "another listener")
            if listener.protocol != "tcp":
                message = f'listeners with the protocol "{listener.protocol}" are not supported'
                place.error(
                    "protocol", message, 'write protocol = "tcp", and give each service its own listener'
                )
                continue
            place.need(len(listener.services) == 1, "", "a TCP listener needs exactly one service")
            for number, each in enumerate(listener.services):
                _check_name(place.below(f"service[{number}]"), "name", each.name, may_interpolate=True)
    elif gateway.terminating is not None and gateway.ingress is None:
        report.need(
            bool(gateway.terminating.services), "terminating", "a terminating gateway needs a service"
        )
        for at, each in enumerate(gateway.terminating.services):
            _check_name(
                report.below("terminating", f"service[{at}]"), "name", each.name, may_interpolate=False
            )
    else:
        report.error("", "a gateway needs either ingress or terminating")


def _check_name(report: Report, key: str, name: str, *, may_interpolate: bool) -> None:
    if not name:
        report.error(key, f"{key} is missing: the name of a service")
    elif not SERVICE_NAME.match(name) and not (may_interpolate and report.defers(name)):
        report.error(
            key, f'"{name}" is not a valid service name', "name one service, in letters, digits and dashes"
        )


def _check_address(report: Report, key: str, address: str) -> None:

    if not report.defers(address) and parse_ip(address) is None:
        report.error(key, f'"{address}" is not an IP address')
