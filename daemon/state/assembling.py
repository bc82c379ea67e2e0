"""Builds a state from rows that a cluster has returned: for a simulation, never for a server. Pure."""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.state.allocs.rows import whole
from daemon.state.state import State
from daemon.state.tables import Tables


def assembled(
    index: int,
    time_ns: int,
    nodes: Iterable[Node],
    jobs: Iterable[tuple[Job, ...]],
    allocs: Iterable[Allocation],
) -> State:
    """The state with these rows. `jobs`: for each job all versions, newest first."""
    tables = Tables()
    tables.index, tables.time_ns = index, time_ns
    for node in nodes:
        tables.put_node(node)
    for versions in jobs:
        tables.put_job(versions[0])
        if len(versions) > 1:
            tables.old_versions.put(versions[0].key, versions[1:])
    tables.allocs.load([], [whole(each) for each in allocs])
    return State(tables)
