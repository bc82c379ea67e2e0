"""Copies the live cluster over the RPC, as a state that a simulation may change."""

from daemon.api.jobs import JOB_VERSIONS
from daemon.api.nodes import NODE_GET
from daemon.api.operator import SCHEDULER_GET_CONFIG
from daemon.cli.connection.session import Session
lazy from daemon.model.alloc import Allocation
lazy from daemon.model.job import Job
lazy from daemon.model.node import Node
lazy from daemon.state.assembling import assembled
lazy from daemon.state.commands import SchedulerConfigSet
lazy from daemon.state.state import State


def read_cluster(session: Session, now_ns: int) -> State:
    """Read all nodes, jobs and allocations, and the scheduler's settings, page by page.

    The pages are not from the same index, so changes during the read may be incomplete. An allocation without its node
    or job is therefore left out.
    """
    nodes = _nodes(session)
    jobs = _jobs(session)
    known, node_ids = {versions[0].key for versions in jobs}, {node.id for node in nodes}
    allocs = [
        alloc
        for alloc in session.allocations(namespace="*")
        if alloc.node_id in node_ids and (alloc.namespace, alloc.job_id) in known
    ]
    rows: list[Node | Job | Allocation] = [*nodes, *(versions[0] for versions in jobs), *allocs]
    index = max((row.modify_index for row in rows), default=1)
    state = assembled(index, now_ns, nodes, jobs, allocs)
    config = session.call(SCHEDULER_GET_CONFIG).scheduler_config
    state.apply(index + 1, SchedulerConfigSet(time_ns=now_ns, config=config))
    return state


def _nodes(session: Session) -> list[Node]:
    ids = [stub.id for stub in session.nodes()]
    return [session.call(NODE_GET, id=id_).node for id_ in ids]


def _jobs(session: Session) -> list[tuple[Job, ...]]:
    stubs = session.jobs(namespace="*", children=True)
    return [session.call(JOB_VERSIONS, id=stub.id, namespace=stub.namespace).versions for stub in stubs]
