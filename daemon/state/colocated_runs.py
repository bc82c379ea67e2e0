"""Where the runs of a colocated job belong: on the node that the job has now. Pure.

Theory: a run names no node. It records `is_colocated`, and each rule looks up where its parent is at that moment.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.runs.one_off import Home
from daemon.model.scheduling.stops import StopReason, StopRecord
from daemon.state.tables import Tables
from daemon.state.volumes import Volumes


def node_of_newest(allocs: Iterable[Allocation]) -> str:
    """The id of the node of the newest live allocation; "" if there is none."""
    live = (alloc for alloc in allocs if not alloc.terminal)
    newest = max(live, key=lambda alloc: alloc.create_index, default=None)
    return newest.node_id if newest is not None else ""


def home_node(tables: Tables, job: Job) -> str:
    """The id of the node on which a colocated job is, or was last; "" if there is none."""
    if not job.colocate:
        return ""
    if node_id := node_of_newest(tables.allocs.by_job(job.key, brief=True)):
        return node_id
    bindings = Volumes(tables).bindings(*job.key)
    return bindings[0].node_id if bindings else ""


def home_of_run(tables: Tables, run: Job, now_ns: int) -> Home | None:
    """None: it is no run of a colocated job, or any node will do."""
    parent = tables.jobs.get((run.namespace, run.parent_id)) if run.is_colocated_run else None
    if parent is None or not parent.colocate:
        return None
    node_id = home_node(tables, parent)
    # a one-off run has a user who waits, and must work while the services do not
    is_moving = not run.is_one_off and _is_moving(tables, parent, node_id, now_ns)
    return Home(node_id=node_id, is_moving=is_moving) if node_id or is_moving else None


def _is_moving(tables: Tables, job: Job, home_id: str, now_ns: int) -> bool:
    """Whether the job may be about to leave that node, or its services have yet to start there."""
    if any(volume.is_offline and volume.node_id == home_id for volume in Volumes(tables).of_job(job)):
        return True
    for alloc in tables.allocs.by_job(job.key, brief=True):
        if alloc.terminal:
            is_under_way = not alloc.next_allocation and _is_for_move(alloc.stop, now_ns)
        elif alloc.node_id != home_id:
            is_under_way = alloc.desired_transition.migrate
        else:
            has_been_ready = alloc.condition is not None and alloc.condition.has_been_ready
            has_started = has_been_ready or alloc.is_healthy
            is_under_way = not has_started and _is_for_move(alloc.predecessor_stop, now_ns)
        if is_under_way:
            return True
    return False


def _is_for_move(stop: StopRecord | None, now_ns: int) -> bool:
    """Whether the instance was stopped for a move, and still has time to return."""
    moves = (StopReason.MIGRATION, StopReason.VOLUME)
    return stop is not None and stop.reason in moves and now_ns < stop.until_ns
