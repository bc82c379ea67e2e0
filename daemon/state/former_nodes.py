"""Remembers the nodes of deleted allocations, for as long as those nodes keep their usage history. Pure."""

from collections.abc import Iterable, Iterator

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.usage import HISTORY_S, FormerNodes
from daemon.state import since
from daemon.state.tables import Tables


def former_nodes(
    tables: Tables, removed: Iterable[tuple[str, Allocation]], day_ns: int
) -> Iterator[FormerNodes]:
    """The rows that change. `removed`: each allocation with the id of its top-level job."""
    if tables.feature_level < since.FORMER_NODES:
        return
    changed: dict[tuple[str, str], dict[str, int]] = {}
    for job_id, alloc in removed:
        key = alloc.namespace, job_id
        if key not in changed:
            row = tables.former_nodes.get(key)
            changed[key] = dict(row.nodes) if row else {}
        ended_ns = tables.calendar.day_ns(alloc.modify_time_ns) if alloc.client_terminal else day_ns
        changed[key][alloc.node_id] = max(changed[key].get(alloc.node_id, 0), ended_ns // NS_PER_S)
    oldest = day_ns // NS_PER_S - HISTORY_S
    for key, nodes in changed.items():
        if key in tables.jobs:
            kept = {node_id: ended for node_id, ended in sorted(nodes.items()) if ended >= oldest}
            yield FormerNodes(namespace=key[0], job_id=key[1], nodes=kept)
