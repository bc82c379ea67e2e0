"""What programs that were written for Consul see of a cluster: its members, its own services, and statuses. Pure."""

from collections.abc import Iterable, Iterator, Sequence

import msgspec

from daemon.model.base import Wire
from daemon.model.networking.service import Health, ServiceInstance

#: attribute of a node that serves Consul's names and API: the namespaces that it shows, separated by commas.
NAMESPACES_ATTRIBUTE = "consul.namespaces"
#: the Consul version that is reported to programs and job files which check for features.
CONSUL_VERSION = "1.8.0"
#: the services that need the list of members.
OF_MEMBERS = ("nomad", "nomad-client")


class ConsulSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The `consul` block of an agent's configuration."""

    #: answer the names below `consul.`, and Consul's HTTP API. -dev: yes.
    serve: bool = False
    #: whose services are shown.
    namespaces: tuple[str, ...] = ("default",)
    #: 0: any free port.
    http_port: int = 8500
    dns_port: int = 8600
    #: where tasks in the host's network ask, at port 53; empty: the agent takes port 53 at no address.
    dns_address: str = "127.0.0.86"
    #: paths of the variables that anybody may read as Consul's keys. Only those of servers count.
    public_kv_prefixes: tuple[str, ...] = ()


class CatalogMember(Wire, frozen=True, kw_only=True):
    """A node or a server. One machine with both roles is two members."""

    id: str
    name: str
    address: str = ""
    datacenter: str = ""
    is_ready: bool = True
    #: of a server; 0: this is a node.
    rpc_port: int = 0


class LocalAgent(msgspec.Struct, frozen=True, kw_only=True):
    """The agent that answers."""

    member: CatalogMember
    #: of Consul's API.
    api_port: int = 8500
    #: of encamp's own API; all agents are taken to have the same one.
    http_port: int = 4646
    #: host and port of the configured Vault; None: there is none.
    vault: tuple[str, int] | None = None


def status_of(instance: ServiceInstance) -> str:
    """`passing`, `warning` or `critical`. In Consul, a check that has not run yet is critical."""
    if instance.status in (Health.FAILING, Health.PENDING):
        return "critical"
    return str(instance.status or Health.PASSING)


def by_name(members: Iterable[CatalogMember]) -> dict[str, CatalogMember]:
    """One member for each name, as clients of Consul assume: a node that is down must not hide its replacement."""
    ranked = sorted(members, key=lambda each: (each.name, each.is_ready, not each.rpc_port, each.id))
    return {each.name: each for each in ranked}


def own_services(agent: LocalAgent, members: Sequence[CatalogMember]) -> Iterator[ServiceInstance]:
    """The services that Consul, Nomad and Vault would have registered for themselves."""
    yield _instance(agent.member, "consul", agent.api_port)
    if agent.vault is not None:
        host, port = agent.vault
        yield _instance(msgspec.structs.replace(agent.member, address=host), "vault", port, "active")
    if members and not any(each.rpc_port for each in members):
        # a server without keys has no address in the state, and its nodes are on its own machine
        yield _instance(agent.member, "nomad", agent.http_port, "http")
    for each in members:
        if each.rpc_port:
            yield _instance(each, "nomad", agent.http_port, "http")
            yield _instance(each, "nomad", each.rpc_port, "rpc")
        elif each.is_ready:
            yield _instance(each, "nomad-client", agent.http_port, "http")


def _instance(member: CatalogMember, name: str, port: int, *tags: str) -> ServiceInstance:
    return ServiceInstance(
        id="-".join((name, member.id, *tags)),
        service_name=name,
        node_id=member.id,
        datacenter=member.datacenter,
        address=member.address,
        port=port,
        tags=tags,
    )
