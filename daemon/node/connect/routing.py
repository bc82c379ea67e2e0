"""Derives the listeners of an allocation from its group, and what a table needs from the servers. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from daemon.api.templates import Found
from daemon.model.networking.connect import PROXY_SUFFIX, Connect
from daemon.model.networking.intention import identity, parts
from daemon.model.networking.route import PORT_PREFIX, backend_name
from daemon.model.networking.service import Service, ServiceInstance
from daemon.node.env.interpolate import Interpolator
from daemon.node.network.detours import Detours
from daemon.node.runner.taskconfig import Placed
from daemon.node.services.registrations import inner_port, local_endpoint
from daemon.proxy.table import Absent, Endpoint, Exposed, Inbound, Listener, Member, Outbound, Routed, Table

#: a certificate is valid from a minute before it was issued. A clock that is set back further needs a new one.
_CLOCK_SLACK_NS = 30_000_000_000
_DISMISSED_KEPT = 64


def member_of(placed: Placed, texts: Interpolator) -> Member:
    """The listeners of an allocation whose network exists."""
    listeners = [
        listener
        for service in placed.group.services
        if service.connect is not None
        for listener in _listeners(placed, service, service.connect, texts)
    ]
    for label in placed.group.route_ports:
        host, port = _bound(placed, label)
        own = identity(placed.alloc.namespace, backend_name(*placed.job.key))
        local = Endpoint(host="127.0.0.1", port=inner_port(placed, label.removeprefix(PORT_PREFIX)))
        fallback = Endpoint(host=placed.network.address, port=local.port) if placed.network else None
        listeners.append(Routed(host=host, port=port, services=(own,), local=local, fallback=fallback))
    return Member(network=placed.network.namespace if placed.network else "", listeners=_merged(listeners))


def _listeners(placed: Placed, service: Service, connect: Connect, texts: Interpolator) -> Iterator[Listener]:
    namespace = placed.alloc.namespace
    for each in connect.upstreams:
        destination = identity(
            texts.text(each.destination_namespace) or namespace, texts.text(each.destination_name)
        )
        yield Outbound(
            host=texts.text(each.local_bind_address),
            port=each.local_bind_port,
            source=identity(namespace, service.name),
            destination=destination,
            proxies=destination + PROXY_SUFFIX,
            datacenter=texts.text(each.datacenter),
        )
    if accepted := connect.accepted(service.name):
        host, port = _bound(placed, connect.port_label(service.name))
        local = None
        if connect.sidecar_service is not None:
            address, number = local_endpoint(placed, service, texts)
            local = Endpoint(host=address, port=number)
        yield Inbound(
            host=host, port=port, services=tuple(identity(namespace, each) for each in accepted), local=local
        )
    for path in connect.exposed:
        host, port = _bound(placed, path.listener_port)
        yield Exposed(host=host, port=port, paths={path.path: path.local_path_port})


def _bound(placed: Placed, label: str) -> tuple[str, int]:
    """The address to listen on, so that clients reach it at this port of the node."""
    port = next(each for each in placed.alloc.allocated_resources.shared.ports if each.label == label)
    if placed.network is None:
        return port.host_ip or "0.0.0.0", port.value
    return "::" if ":" in port.host_ip else "0.0.0.0", port.to if port.to > 0 else port.value


def _merged(listeners: Iterable[Listener]) -> tuple[Listener, ...]:
    """Exposed paths with the same port share a listener."""
    exposed: dict[int, Exposed] = {}
    others = []
    for each in listeners:
        if isinstance(each, Exposed):
            exposed[each.port] = replace(each, paths=exposed.get(each.port, each).paths | each.paths)
        else:
            others.append(each)
    return (*others, *exposed.values())


class Needs(NamedTuple):
    """What the listeners of a table need from the servers."""

    #: identity -> the allocations that prove it.
    certificates: dict[str, list[str]]
    #: the services whose instances they connect to.
    services: set[str]
    #: whose intentions they enforce.
    namespaces: set[str]

    def are_met(self, table: Table) -> bool:
        """Whether the table has all of it."""
        return (
            bool(table.roots)
            and self.certificates.keys() <= table.certificates.keys()
            and self.services <= table.instances.keys()
            and self.namespaces <= table.intentions.keys()
        )


def needs_of(members: dict[str, Member]) -> Needs:
    """The needs of these allocations."""
    found = Needs(defaultdict(list), set(), set())
    for alloc_id, member in members.items():
        for each in member.listeners:
            if isinstance(each, Outbound):
                found.certificates[each.source].append(alloc_id)
                found.services.add(each.proxies)
            elif isinstance(each, Inbound):
                for name in each.services:
                    found.certificates[name].append(alloc_id)
                    found.namespaces.add(parts(name)[0])
                found.services.update(each.services if each.local is None else ())
    return found


def with_members(table: Table, members: dict[str, Member]) -> Table:
    """The table with these allocations, and without the data that only others have needed."""
    if not members:
        return Table()
    needs = needs_of(members)
    return replace(
        table,
        members=members,
        instances={name: each for name, each in table.instances.items() if name in needs.services},
        absent={name: each for name, each in table.absent.items() if name in needs.services},
        certificates={name: each for name, each in table.certificates.items() if name in needs.certificates},
        intentions={name: each for name, each in table.intentions.items() if name in needs.namespaces},
    )


def renewals(table: Table, now_ns: int) -> tuple[dict[str, list[str]], int | None]:
    """The certificates to ask for now, with the allocations that may ask; and the time of the next renewal."""
    due, times = {}, []
    for name, alloc_ids in needs_of(table.members).certificates.items():
        have = table.certificates.get(name)
        if (
            have is None
            or not have.issued_ns - _CLOCK_SLACK_NS <= now_ns < have.renew_at_ns
            or not have.issued_ns
            or (have.root_id != table.root_id and have.index < table.index)
        ):
            due[name] = alloc_ids
        else:
            times.append(have.renew_at_ns)
    return due, min(times, default=None)


def detoured(proxies: Found, detours: Detours) -> Found:
    """The instances of a proxy, each at the address at which this node reaches it."""

    def reachable(instance: ServiceInstance) -> ServiceInstance:
        return replace(instance, address=detours.address_for(instance.node_id, instance.address))

    instances, suspects = tuple(map(reachable, proxies.instances)), tuple(map(reachable, proxies.suspects))
    return replace(proxies, instances=instances, suspects=suspects)


def endpoints(found: Found) -> tuple[Endpoint, ...]:
    """Where the healthy instances are; if there are none, the suspected ones."""
    usable = [each for each in found.instances if each.is_usable]
    return _endpoints(usable or found.suspects)


def absent(before: Absent, found: Found) -> Absent:
    """An instance was dismissed if it has left the catalog while its node was silent."""
    listed = set(_endpoints(found.instances))
    suspected = tuple(each for each in _endpoints(found.suspects) if each not in listed)
    known = listed.union(suspected)
    dismissed = tuple(each for each in before.suspected if each not in known)
    # the proxy may not have had the last table yet
    earlier = tuple(each for each in before.dismissed[:_DISMISSED_KEPT] if each not in known)
    return Absent(suspected=suspected, dismissed=dismissed + earlier)


def _endpoints(instances: Iterable[ServiceInstance]) -> tuple[Endpoint, ...]:
    return tuple(
        Endpoint(host=each.address, port=each.port, datacenter=each.datacenter)
        for each in instances
        if each.port
    )
