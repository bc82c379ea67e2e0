"""Opens Consul's ports on a node, and says which name server each kind of task gets.

Theory: job files look for Consul at the loopback address, at the node's address, and at the gateway of their container.
A resolver cannot be given a port, so the agent also answers at port 53: at one loopback address for tasks in the host's
network, and at the gateways of container engines and CNI networks. An address that is taken is logged and left out.
"""

import hashlib
import re
from collections.abc import Mapping
from urllib.parse import urlsplit

from msgspec.structs import replace

from daemon.model.networking.consul import CONSUL_VERSION, NAMESPACES_ATTRIBUTE, CatalogMember, LocalAgent
from daemon.model.node import Node
from daemon.node.config import NodeConfig
from daemon.node.consul.clients import Clients, Containers
from daemon.node.consul.feed import changes
from daemon.node.consul.listener import ApiListener
from daemon.node.dns.consul import ConsulNames
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Port, Responder
from daemon.node.identity import Identity
from daemon.node.network.kinds import AllNetworks
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.view import NameServers
from daemon.node.ports import ServerPort
from daemon.node.services.loopback import substitutes

_GATEWAY = re.compile(r"driver\.([\w-]+)\.bridge_ip")


class ConsulFront:
    """Owned by the node agent, which makes it only when `consul.serve` is set. `run` is its loop."""

    def __init__(self, config: NodeConfig, identity: Identity, server: ServerPort, names: Responder) -> None:
        self._config = config
        self._settings = config.consul
        self._identity = identity
        self._names = names
        self._clients = Clients()
        self._api = ApiListener(lambda: changes(identity, server, self._settings.namespaces))
        self._agent = LocalAgent(member=CatalogMember(id=identity.node_id, name=config.name))
        #: the addresses at which the two ports were opened, or tried.
        self._addresses: set[str] = set()
        #: address -> whether the agent has port 53 there.
        self._resolvers: dict[str, bool] = {}
        #: allocation in a CNI network -> its address.
        self._in_cni: dict[str, str] = {}
        self._http_port = self._dns_port = 0
        self.name_servers = NameServers()

    def open(self, lookup: Lookup, networks: AllNetworks, host_ip: str) -> None:
        """Start to listen. `host_ip`: the address at which the node registers its services."""
        member = replace(self._agent.member, address=host_ip, datacenter=self._config.datacenter)
        self._agent = LocalAgent(
            member=member, http_port=self._config.http_port, vault=_vault_at(self._config)
        )
        loopback = self._config.loopback_address
        self._addresses.add(loopback)
        self._http_port = self._api.listen(loopback, self._settings.http_port)
        self._dns_port = self._listen_dns(loopback, self._settings.dns_port, "consul.dns_port")
        self._agent = replace(self._agent, api_port=self._http_port or self._settings.http_port)
        self._names.consul = ConsulNames(lookup, self._settings.namespaces, self._agent)
        self._open_ports(host_ip)
        if networks.bridge is not None:
            self._admit(Containers(subnet=networks.bridge.subnet))
            self._open_ports(networks.bridge.gateway)
        networks.on_cni = self._follow_cni
        if self._settings.dns_address:
            # a second agent on the machine needs an address of its own, and the same one after a restart
            spare = "127.86.{}.{}".format(*hashlib.sha256(self._identity.node_id.encode()).digest())
            address = next(filter(self._resolve_at, (self._settings.dns_address, spare)), "")
            self.name_servers = replace(self.name_servers, host=address)

    def follow_drivers(self, attributes: Mapping[str, str]) -> None:
        """Listen at the gateways of the container engines in the node's attributes."""
        for name, gateway in attributes.items():
            if (found := _GATEWAY.fullmatch(name)) and ":" not in gateway:
                self._add_gateway(gateway)
                if self._resolve_at(gateway):
                    engines = {**self.name_servers.engines, found[1]: gateway}
                    self.name_servers = replace(self.name_servers, engines=engines)

    def _follow_cni(self, alloc_id: str, network: AllocNetwork | None) -> str:
        """Admit an allocation, or forget it. Returns its name server; "": its gateway is not this machine."""
        self._in_cni.pop(alloc_id, None)
        if network is not None:
            self._in_cni[alloc_id] = network.address
        self._admit(replace(self._clients.containers, addresses=frozenset(self._in_cni.values())))
        router = network.router if network is not None else ""
        return router if router and self._resolve_at(router, must_exist=True) else ""

    def _add_gateway(self, gateway: str) -> None:
        self._admit(replace(self._clients.containers, gateways=self._clients.containers.gateways | {gateway}))
        self._open_ports(gateway)

    def _admit(self, containers: Containers) -> None:
        if containers != self._clients.containers:
            self._clients.containers = containers
            self._api.admit(containers)

    def _open_ports(self, address: str) -> None:
        # a port that is taken on the loopback interface is a real Consul's, which may want the other addresses too
        if address not in self._addresses and ":" not in address:
            self._addresses.add(address)
            if self._http_port:
                self._api.listen(address, self._http_port)
            if self._dns_port:
                self._listen_dns(address, self._dns_port, "consul.dns_port")

    def _resolve_at(self, address: str, *, must_exist: bool = False) -> bool:
        if self._settings.dns_address and address not in self._resolvers:
            port = self._listen_dns(address, 53, "consul.dns_address", must_exist=must_exist)
            self._resolvers[address] = bool(port)
        return self._resolvers.get(address, False)

    def _listen_dns(self, address: str, port: int, setting: str, *, must_exist: bool = False) -> int:
        gateway = "" if address.startswith("127.") else address
        how = Port(
            self._clients, forwards=port == 53, substitutes=substitutes(self._agent.member.address, gateway)
        )
        return self._names.listen(address, port, how, setting, must_exist=must_exist)

    def advertise(self, node: Node) -> Node:
        """The node's record, with the attributes that job files use to find Consul."""
        attributes = {
            NAMESPACES_ATTRIBUTE: ",".join(self._settings.namespaces),
            "consul.version": CONSUL_VERSION,
            "consul.datacenter": node.datacenter,
            "unique.consul.name": node.name,
            "consul.http.port": str(self._http_port or ""),
            "consul.dns.port": str(self._dns_port or ""),
        }
        return replace(
            node, attributes=node.attributes | {key: text for key, text in attributes.items() if text}
        )

    async def run(self) -> None:
        """Serve the API until cancelled."""
        await self._api.run(self._agent)

    def close(self) -> None:
        """Close the API's sockets; those for DNS belong to the responder. Idempotent."""
        self._api.close()


def _vault_at(config: NodeConfig) -> tuple[str, int] | None:
    """Host and port of the default Vault; None: there is none, or it is itself a service with a `.consul` name."""
    url = urlsplit(config.vaults["default"].address if "default" in config.vaults else "")
    if not url.hostname or url.hostname.removesuffix(".").endswith(".consul"):
        return None
    return url.hostname, url.port or (443 if url.scheme == "https" else 80)
