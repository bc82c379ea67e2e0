"""What is reserved on the nodes: in the whole region, and by each allocation. Pure."""

from collections.abc import Sequence

import numpy as np

from daemon.api.rights import Rights
from daemon.api.views import Capacity
from daemon.fleet.fleet import Fleet
from daemon.model.monitoring.fault import Isolate, Subject
from daemon.server.views.tables import TABLES, Row, alloc_row, node_row
from daemon.state.state import State

#: nodes in a summary, and nodes and allocations up to which a frame lists the allocations of its nodes.
NODES_MAX = 64
ALLOCS_MAX = 1000
_ID, _ALLOCS = (TABLES["nodes"].columns.index(name) for name in ("id", "allocs"))


def capacity_of(state: State, fleet: Fleet, busiest: int) -> Capacity:
    """The sums of all nodes, and the rows of the `busiest` ones by their larger share of CPU or memory."""
    ids = list(fleet.row_of)
    at = np.fromiter(fleet.row_of.values(), np.int64, len(ids))
    used, total = (fleet.wanted + fleet.stopping)[:, at], fleet.capacity[:, at]
    percent = np.minimum(100 * used // np.maximum(total, 1), 100)
    first = np.argsort(-percent[:2].max(axis=0), kind="stable")[: min(busiest, NODES_MAX)].tolist()
    rows = []
    for each in first:
        if (node := state.node(ids[each])) is not None:
            (cpu, memory), (cpu_total, memory_total) = percent[:2, each].tolist(), total[:2, each].tolist()
            rows.append(node_row(node, cpu, memory, int(used[3, each]), cpu_total, memory_total))
    return Capacity(
        cpu=int(used[0].sum()),
        cpu_total=int(total[0].sum()),
        memory_mb=int(used[1].sum()),
        memory_total_mb=int(total[1].sum()),
        columns=TABLES["nodes"].columns,
        rows=tuple(rows),
    )


def allocs_on(
    state: State, nodes: Sequence[Row], rights: Rights, now_ns: int, isolate: Isolate
) -> tuple[Row, ...] | None:
    """The rows of the allocations that hold resources on these nodes; None if there are too many."""
    if len(nodes) > NODES_MAX or sum(node[_ALLOCS] for node in nodes) > ALLOCS_MAX:
        return None
    rows = (
        isolate(Subject.allocation(alloc.id), alloc_row, alloc, state, now_ns)
        for node in nodes
        for alloc in state.allocs_by_node(node[_ID])
        if not alloc.client_terminal and rights.has("read-job", alloc.namespace)
    )
    return tuple(filter(None, rows))
