"""The routes of Consul's API that read: what each one answers, and which topic it waits for. Pure."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.consul import shapes
from daemon.consul.catalog import ALL, KEYS, MEMBERS, Catalog, service_topic
from daemon.http.errors import HttpError
from daemon.model.networking.connect import PROXY_SUFFIX
from daemon.model.networking.consul import CONSUL_VERSION, CatalogMember, status_of
from daemon.model.networking.service import ServiceInstance

_STATES = ("any", "passing", "warning", "critical")


class View:
    """The catalog as one request sees it. `name`: the end of its path.

    `substitutes`: address of an instance -> the one at which this client reaches it.
    """

    def __init__(
        self, catalog: Catalog, name: str, query: Mapping[str, list[str]], substitutes: Mapping[str, str]
    ) -> None:
        """Raises: HttpError."""
        self._catalog = catalog
        self._name = name
        self._query = query
        self._substitutes = substitutes
        self._datacenter = self._one("dc")
        if self._one("filter"):
            raise HttpError(
                400, "filter expressions are not supported; select instances with tag and passing"
            )
        if self._datacenter and self._datacenter not in self.datacenters():
            raise HttpError(500, "No path to datacenter")

    def _one(self, name: str) -> str:
        return self._query.get(name, [""])[0]

    def _is_set(self, name: str) -> bool:
        value = self._one(name).lower()
        if value not in ("", "1", "t", "true", "0", "f", "false"):
            raise HttpError(400, f"{name} must be true or false")
        return name in self._query and value not in ("0", "f", "false")

    def _shows(self, member: CatalogMember) -> bool:
        # nodes have no metadata of Consul, so none matches a query for some
        return self._datacenter in ("", member.datacenter) and not self._one("node-meta")

    def _placed(self, instances: Iterable[ServiceInstance]) -> list[tuple[ServiceInstance, CatalogMember]]:
        tags = {each.lower() for each in self._query.get("tag", ()) if each}
        found = []
        for each in instances:
            member = self._catalog.node_of(each)
            if self._shows(member) and tags <= set(map(str.lower, each.tags)):
                address = self._substitutes.get(each.address)
                found.append((replace(each, address=address) if address else each, member))
        return found

    def _on_node(self, name: str) -> list[tuple[ServiceInstance, CatalogMember]]:
        return [pair for pair in self._placed(self._catalog.instances()) if pair[1].name == name]

    def agent(self) -> Any:
        """The node that answers."""
        member = self._catalog.agent.member
        config = {"Datacenter": member.datacenter, "NodeName": member.name, "NodeID": member.id}
        return {
            "Config": config | {"Server": False, "Revision": "", "Version": CONSUL_VERSION},
            "Member": shapes.member(member),
            "Meta": {},
        }

    def agent_services(self) -> Any:
        """The instances on that node."""
        return {each.id: shapes.service(each) for each, _ in self._on_node(self._catalog.agent.member.name)}

    def agent_checks(self) -> Any:
        """The checks of those instances."""
        return {each["CheckID"]: each for each in _checks((), self._on_node(self._catalog.agent.member.name))}

    def members(self) -> Any:
        """All nodes and servers."""
        return list(map(shapes.member, self._catalog.nodes.values()))

    def peers(self) -> Any:
        """The addresses of the servers."""
        servers = [each for each in self._catalog.members if each.rpc_port]
        return [f"{each.address}:{each.rpc_port}" for each in servers] or [
            f"{self._catalog.agent.member.address}:0"
        ]

    def leader(self) -> Any:
        """A server. Clients ask in order to learn whether the cluster answers; any server leads to the leader."""
        return self.peers()[0]

    def datacenters(self) -> Any:
        """The node's own comes first."""
        own = self._catalog.agent.member.datacenter
        return [own, *sorted({each.datacenter for each in self._catalog.members} - {own, ""})]

    def nodes(self) -> Any:
        """All nodes and servers."""
        return [shapes.node(each) for each in self._catalog.nodes.values() if self._shows(each)]

    def node(self) -> Any:
        """One node with its instances."""
        member = self._catalog.nodes.get(self._name)
        if member is None or not self._shows(member):
            return None
        services = {each.id: shapes.service(each) for each, _ in self._on_node(self._name)}
        return {"Node": shapes.node(member), "Services": services}

    def node_services(self) -> Any:
        """Like `node`, with the instances as a list."""
        found = self.node()
        return found and found | {"Services": list(found["Services"].values())}

    def services(self) -> Any:
        """Name -> the tags of all its instances."""
        tags: dict[str, dict[str, None]] = {}
        for each, _ in self._placed(self._catalog.instances()):
            tags.setdefault(each.service_name, {}).update(dict.fromkeys(each.tags))
        return {name: list(found) for name, found in tags.items()}

    def service(self) -> Any:
        """The instances of one service, whatever their health."""
        return [shapes.catalog_entry(*pair) for pair in self._placed(self._catalog.named(self._name))]

    def health(self) -> Any:
        """The instances of one service with their checks."""
        wants_passing = self._is_set("passing")
        return [
            shapes.health_entry(each, member)
            for each, member in self._placed(self._catalog.named(self._name))
            if not wants_passing or status_of(each) == "passing"
        ]

    def connect(self) -> Any:
        """The proxies through which the service mesh reaches one service."""
        proxy = {
            "Kind": "connect-proxy",
            "Proxy": {"DestinationServiceName": self._name.removesuffix(PROXY_SUFFIX)},
        }
        return [each | {"Service": each["Service"] | proxy} for each in self.health()]

    def checks(self) -> Any:
        return _checks((), self._placed(self._catalog.named(self._name)))

    def node_checks(self) -> Any:
        """The checks of one node and of its instances."""
        member = self._catalog.nodes.get(self._name)
        return _checks([member], self._on_node(self._name)) if member and self._shows(member) else []

    def state(self) -> Any:
        """All checks with one status."""
        if self._name not in _STATES:
            raise HttpError(400, f"the state must be one of {', '.join(_STATES)}")
        found = _checks(
            filter(self._shows, self._catalog.nodes.values()), self._placed(self._catalog.instances())
        )
        return [each for each in found if self._name in ("any", each["Status"])]

    def kv(self) -> Any:
        """One key, or those below a prefix; bytes for `raw`. Raises: HttpError."""
        keys, prefix = self._catalog.keys, self._name
        is_list = "keys" in self._query or "recurse" in self._query
        if not is_list and not prefix:
            raise HttpError(400, "the path has no key; add one, or ask with recurse or keys")
        found = sorted(key for key in keys if (key.startswith(prefix) if is_list else key == prefix))
        if "keys" in self._query and (found or not prefix):
            separator = self._one("separator")
            parts = (key[len(prefix) :].partition(separator)[:2] for key in found) if separator else None
            return list(dict.fromkeys(prefix + "".join(each) for each in parts)) if parts else found
        if not found:
            raise HttpError(404, "")
        if "raw" in self._query and not is_list:
            return keys[prefix].value.encode()
        return [shapes.key_entry(keys[key]) for key in found]


def _checks(
    members: Iterable[CatalogMember], placed: Iterable[tuple[ServiceInstance, CatalogMember]]
) -> list[shapes.Json]:
    return [
        *map(shapes.node_check, members),
        *(check for pair in placed for check in shapes.service_checks(*pair)),
    ]


class Route(NamedTuple):
    """`topic`: what a blocking query waits for; "": the service in the path, plus `suffix`."""

    read: Callable[[View], Any]
    topic: str
    suffix: str = ""


#: by their paths below /v1/. A name follows those that end with a slash.
ROUTES = {
    "agent/self": Route(View.agent, MEMBERS),
    "agent/services": Route(View.agent_services, ALL),
    "agent/checks": Route(View.agent_checks, ALL),
    "agent/members": Route(View.members, MEMBERS),
    "status/leader": Route(View.leader, MEMBERS),
    "status/peers": Route(View.peers, MEMBERS),
    "catalog/datacenters": Route(View.datacenters, MEMBERS),
    "catalog/nodes": Route(View.nodes, MEMBERS),
    "catalog/node/": Route(View.node, ALL),
    "catalog/node-services/": Route(View.node_services, ALL),
    "catalog/services": Route(View.services, ALL),
    "catalog/service/": Route(View.service, ""),
    "health/service/": Route(View.health, ""),
    "health/connect/": Route(View.connect, "", PROXY_SUFFIX),
    "health/checks/": Route(View.checks, ""),
    "health/node/": Route(View.node_checks, ALL),
    "health/state/": Route(View.state, ALL),
    "kv/": Route(View.kv, KEYS),
}


def find_route(path: str) -> tuple[Route, str]:
    """The route with its topic, and the name in the path. Raises: HttpError."""
    for start, route in ROUTES.items():
        name = path.removeprefix(f"/v1/{start}")
        if name != path and (start.endswith("/") or not name):
            if start.endswith("/") and not name and route.topic != KEYS:
                raise HttpError(400, f"a name must follow /v1/{start}")
            name += route.suffix
            return route._replace(topic=route.topic or service_topic(name)), name
    raise HttpError(404, "encamp serves only a part of Consul's API; see `encamp help consul`")
