"""The table of services: the instances of each allocation, with an index by name. Pure.

Theory: a node reports all instances of an allocation at once, so they are one row. Each name has an index of its own,
so that a program that follows one service is not woken by the others. These indexes are not part of a snapshot: a
server that has just restored one takes its index for all names, which is never too low.

The instances of a node that is not ready stay in the table, because its tasks may still run, but readers of the catalog
do not get them. Only the mesh and routes do, as a last resort (apply/suspects.py).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile

from msgspec.structs import replace

from daemon.model.enums import NodeStatus
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.node import Node
from daemon.state.table import ID_SHARDS, Table, id_shard

Row = tuple[ServiceInstance, ...]
#: (namespace, name).
ServiceKey = tuple[str, str]
#: indexes of names without instances that are kept.
_GONE_MAX = 10_000


class ServiceTable:
    """Rows by allocation."""

    def __init__(self, nodes: Table[str, Node]) -> None:
        self.rows: Table[str, Row] = Table(ID_SHARDS, id_shard)
        self._nodes = nodes
        #: name -> the allocations that have it.
        self._names: dict[ServiceKey, dict[str, None]] = {}
        #: name in lower case -> the allocations that have it with capitals.
        self._capitals: dict[ServiceKey, dict[str, None]] = {}
        #: node -> its allocations that have services.
        self._on_node: dict[str, dict[str, None]] = {}
        #: by name in lower case, in the order of the changes.
        self._index: dict[ServiceKey, int] = {}
        #: for names without an index of their own.
        self._floor = 0
        #: (namespace, job id) -> the number of its allocations with a failing check.
        self._failing: Counter[tuple[str, str]] = Counter()
        #: (namespace, job id) -> its allocations that have instances on nodes that are not ready.
        self.silent: dict[tuple[str, str], dict[str, None]] = {}

    def of_alloc(self, alloc_id: str) -> Row:
        """The instances of one allocation."""
        return self.rows.get(alloc_id) or ()

    def offered(self, alloc_id: str) -> Row:
        """Like `of_alloc`, if its node is reachable."""
        row = self.of_alloc(alloc_id)
        return row if row and self._is_reachable(row[0]) else ()

    def of_node(self, node_id: str) -> Iterator[Row]:
        """The instances of each allocation on a node."""
        return map(self.of_alloc, self._on_node.get(node_id, ()))

    def registered(self, namespace: str, name: str) -> Iterator[ServiceInstance]:
        """The instances of one service, including those on unreachable nodes, but no standby. Aliases count only if one
        job has the name."""
        jobs: set[str] = set()
        for each in self._all(namespace, name):
            if each.is_alias and not jobs:
                jobs = {other.job_id for other in self._all(namespace, name)}
            if not each.is_standby and (not each.is_alias or len(jobs) == 1):
                yield each

    def _all(self, namespace: str, name: str) -> Iterator[ServiceInstance]:
        for alloc_id in self._names.get((namespace, name), ()):
            yield from (each for each in self.of_alloc(alloc_id) if each.key == (namespace, name))

    def named(self, namespace: str, name: str, *, any_case: bool = False) -> list[ServiceInstance]:
        """The instances of one service on reachable nodes, by id."""
        spellings = {name}
        if any_case:
            key = _folded((namespace, name))
            others = (each for alloc_id in self._capitals.get(key, ()) for each in self.of_alloc(alloc_id))
            spellings = {key[1], *(each.service_name for each in others if _folded(each.key) == key)}
        found = (each for spelling in spellings for each in self.registered(namespace, spelling))
        return sorted(filter(self._is_reachable, found), key=lambda each: each.id)

    def suspects(self, namespace: str, name: str) -> list[ServiceInstance]:
        """The instances of a service that may work, although they are on a silent node or not usable; by id."""
        found = (each for each in self.registered(namespace, name) if each.may_work)
        return sorted(
            (each for each in found if not (each.is_usable and self._is_reachable(each))),
            key=lambda each: each.id,
        )

    def failing(self, job: tuple[str, str]) -> int:
        """How many allocations of a job have a failing check."""
        return self._failing.get(job, 0)

    def names(self) -> Iterator[ServiceKey]:
        """Every service that has an instance on a reachable node, sorted."""
        return (key for key in sorted(self._names) if any(map(self._is_reachable, self.registered(*key))))

    def _is_reachable(self, instance: ServiceInstance) -> bool:
        node = self._nodes.get(instance.node_id)
        return node is not None and node.status == NodeStatus.READY

    def index(self, namespace: str, name: str) -> int:
        """Log index of the last change of a service."""
        return self._index.get(_folded((namespace, name)), self._floor)

    def changed_since(self, index: int) -> tuple[bool, set[ServiceKey]]:
        """The names, in lower case, of the services that have changed after an index; with True, of all services,
        because the changes are not known so far back."""
        if index < self._floor:
            return True, set(map(_folded, self._names))
        return False, set(takewhile(lambda key: self._index[key] > index, reversed(self._index)))

    def _note(self, changed: Iterable[ServiceKey], index: int) -> None:
        for key in map(_folded, changed):
            self._index.pop(key, None)
            self._index[key] = index

    def node_changed(self, before: Node, after: Node, index: int) -> set[ServiceKey]:
        """Note a new status of a node. Returns the services whose instances readers now get, or no longer get."""
        if (before.status == NodeStatus.READY) == (after.status == NodeStatus.READY):
            return set()
        for row in self.of_node(after.id):
            self._set_silent(row[0], is_silent=after.status != NodeStatus.READY)
        changed = {each.key for row in self.of_node(after.id) for each in row}
        self._note(changed, index)
        return changed

    def put(self, alloc_id: str, instances: Sequence[ServiceInstance], index: int) -> set[ServiceKey]:
        """Replace the instances of an allocation, and set their indexes. Returns the services that have changed."""
        before = {each.id: each for each in self.of_alloc(alloc_id)}
        row = []
        changed: set[ServiceKey] = set()
        for each in sorted(instances, key=lambda each: each.id):
            old = before.pop(each.id, None)
            if (
                old is not None
                and replace(each, create_index=old.create_index, modify_index=old.modify_index) == old
            ):
                row.append(old)
                continue
            created = old.create_index if old is not None else index
            row.append(replace(each, create_index=created, modify_index=index))
            changed |= {each.key} if old is None else {each.key, old.key}
        changed |= {each.key for each in before.values()}
        if changed:
            self._store(alloc_id, tuple(row))
            self._note(changed, index)
            self._forget_names()
        return changed

    def load(self, row: Row, index: int) -> None:
        """Insert a row of a snapshot with this index."""
        self._floor = max(self._floor, index)
        self._store(row[0].alloc_id, row)

    def _count_failing(self, row: Row, change: int) -> None:
        if any(each.status == Health.FAILING for each in row):
            job = row[0].namespace, row[0].job_id
            self._failing[job] += change
            if not self._failing[job]:
                del self._failing[job]

    def _set_silent(self, instance: ServiceInstance, *, is_silent: bool) -> None:
        job = instance.namespace, instance.job_id
        if is_silent:
            _move(self.silent, instance.alloc_id, before=set(), after={job})
        elif instance.alloc_id in self.silent.get(job, ()):
            _move(self.silent, instance.alloc_id, before={job}, after=set())

    def _store(self, alloc_id: str, row: Row) -> None:
        before = self.of_alloc(alloc_id)
        _move(self._names, alloc_id, _keys(before), _keys(row))
        _move(self._capitals, alloc_id, _with_capitals(before), _with_capitals(row))
        _move(self._on_node, alloc_id, {each.node_id for each in before}, {each.node_id for each in row})
        self._count_failing(before, -1)
        self._count_failing(row, 1)
        if row:
            self._set_silent(row[0], is_silent=not self._is_reachable(row[0]))
            self.rows.put(alloc_id, row)
        else:
            self._set_silent(before[0], is_silent=False)
            self.rows.pop(alloc_id)

    def _forget_names(self) -> None:
        """Keep the table of indexes small, whatever names come and go."""
        if len(self._index) <= len(self._names) + _GONE_MAX:
            return
        gone = [key for key in self._index if key not in self._names and key not in self._capitals]
        self._floor = max(self._floor, *(self._index.pop(key) for key in gone))


def _folded(key: ServiceKey) -> ServiceKey:
    return key[0], key[1].lower()


def _keys(row: Iterable[ServiceInstance]) -> set[ServiceKey]:
    return {each.key for each in row}


def _with_capitals(row: Iterable[ServiceInstance]) -> set[ServiceKey]:
    return {_folded(each.key) for each in row if _folded(each.key) != each.key}


def _move[K](index: dict[K, dict[str, None]], alloc_id: str, before: set[K], after: set[K]) -> None:
    """List an allocation under other keys of an index."""
    for key in before - after:
        del index[key][alloc_id]
        if not index[key]:
            del index[key]
    for key in after - before:
        index.setdefault(key, {})[alloc_id] = None
