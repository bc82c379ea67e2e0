"""The copy of the catalog, with an index for each thing that a client can wait for. Pure."""

from collections.abc import Iterator

from daemon.api.consul import CatalogResponse, PublicKey
from daemon.model.networking.consul import CatalogMember, LocalAgent, by_name, own_services
from daemon.model.networking.service import ServiceInstance

#: what a client can wait for: one of these three, or `service_topic`.
ALL, MEMBERS, KEYS = "all", "members", "keys"
#: stands for the namespace of the services that no job has registered.
_OWN = ""

Instances = tuple[ServiceInstance, ...]


def service_topic(name: str) -> str:
    """The topic of one service, whose name has no case."""
    return f"service/{name.lower()}"


class Catalog:
    """Services, members and public keys."""

    def __init__(self, agent: LocalAgent) -> None:
        self.agent = agent
        #: name in lower case -> namespace -> instances.
        self._services: dict[str, dict[str, Instances]] = {}
        self.members: tuple[CatalogMember, ...] = ()
        self._by_id: dict[str, CatalogMember] = {}
        self.nodes: dict[str, CatalogMember] = {}
        self.keys: dict[str, PublicKey] = {}
        self._indexes: dict[str, int] = {}
        #: of the last change, and of the last removal of a service; the first is 0 until the catalog has arrived.
        self.last_index = self._removed_index = 0

    def index(self, topic: str) -> int:
        """The index of the last change. Never 0, with which a client would not wait."""
        return self._indexes.get(topic) or self._removed_index or 1

    def named(self, name: str) -> list[ServiceInstance]:
        return [each for row in self._services.get(name.lower(), {}).values() for each in row]

    def instances(self) -> Iterator[ServiceInstance]:
        """The instances of all services, by name."""
        return (each for name in sorted(self._services) for each in self.named(name))

    def node_of(self, instance: ServiceInstance) -> CatalogMember:
        """The node of an instance, which may be newer than the list of members."""
        return self._by_id.get(instance.node_id) or CatalogMember(
            id=instance.node_id,
            name=instance.node_id,
            address=instance.address,
            datacenter=instance.datacenter,
        )

    def apply(self, change: CatalogResponse) -> set[str]:
        """Returns the topics that have changed."""
        rows = {(each.name, each.namespace): each.instances for each in change.services}
        if change.is_whole:
            known = (
                (name, space) for name, spaces in self._services.items() for space in spaces if space != _OWN
            )
            rows = dict.fromkeys(known, ()) | rows
        topics: set[str] = set()
        names: set[str] = set()
        if change.members is not None and change.members != self.members:
            topics |= {MEMBERS, ALL}
            names = self._use_members(change.members)
            rows |= self._own_rows()
        names |= {name for (name, space), row in rows.items() if self._put(name, space, row)}
        if change.keys is not None and (keys := {each.key: each for each in change.keys}) != self.keys:
            self.keys = keys
            topics.add(KEYS)
        if names:
            topics |= {ALL, *map(service_topic, names)}
        if not self.last_index:
            topics |= {ALL, MEMBERS, KEYS}
        if topics:
            self._raise(topics, {name for name in names if name not in self._services}, change.index)
        return topics

    def _raise(self, topics: set[str], removed: set[str], index: int) -> None:
        # members and keys can arrive later than the index at which they changed
        self.last_index = max(index, self.last_index + 1)
        self._indexes |= dict.fromkeys(topics, self.last_index)
        for name in removed:
            del self._indexes[service_topic(name)]
        if removed or not self._removed_index:
            self._removed_index = self.last_index

    def _use_members(self, members: tuple[CatalogMember, ...]) -> set[str]:
        """Returns the services on those that have changed."""
        before, self.members = self._by_id, members
        self._by_id = {each.id: each for each in members}
        self.nodes = by_name(members)
        changed = {id_ for id_, each in self._by_id.items() if before.get(id_) != each}
        return {name for name in self._services if any(each.node_id in changed for each in self.named(name))}

    def _own_rows(self) -> dict[tuple[str, str], Instances]:
        found: dict[str, list[ServiceInstance]] = {
            name: [] for name, spaces in self._services.items() if _OWN in spaces
        }
        for each in own_services(self.agent, self.members):
            found.setdefault(each.service_name, []).append(each)
        return {(name, _OWN): tuple(row) for name, row in found.items()}

    def _put(self, name: str, namespace: str, row: Instances) -> bool:
        """Returns whether that is a change."""
        spaces = self._services.pop(name, {})
        is_changed = spaces.pop(namespace, ()) != row
        if row:
            spaces[namespace] = row
        if spaces:
            self._services[name] = spaces
        return is_changed
