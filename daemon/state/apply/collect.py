"""Apply: garbage collection. Pure.

Theory: the collector lists what may be deleted; apply checks it again, because something may have happened in between.
An id that no longer exists is not an error.
"""

from msgspec.structs import replace

from daemon.model.enums import ClientStatus, JobStatus, NodeStatus
from daemon.model.monitoring.log_archive import RETENTION_NS
from daemon.state.apply.alerts import remember_lost
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.job_logs import purge_logs, remember_nodes
from daemon.state.apply.jobs import purge_with_evaluations
from daemon.state.commands import Collect

_ON_NODE = (ClientStatus.RUNNING, ClientStatus.UNKNOWN)


@applies(Collect)
def apply_collect(draft: Draft, command: Collect) -> None:
    """Delete what is listed, if that is still allowed."""
    tables = draft.tables
    tables.allocs.expect(list(command.allocs))
    removed = []
    for alloc_id in command.allocs:
        alloc = tables.allocs.bare(alloc_id)
        if alloc is None:
            continue
        if not alloc.terminal or (alloc.client_status in _ON_NODE and alloc.node_id in tables.nodes):
            draft.drop(alloc_id, f"desired {alloc.desired_status}, is {alloc.client_status}: not over")
            continue
        draft.remove_alloc(alloc)
        removed.append(alloc)
    remember_nodes(draft, removed)
    _forget_logs(draft, command)
    for eval_id in command.evals:
        evaluation = tables.evals.get(eval_id)
        if evaluation is None:
            continue
        if not evaluation.terminal:
            draft.drop(eval_id, f"the evaluation is {evaluation.status}")
            continue
        draft.remove_eval(evaluation)
    for key in command.jobs:
        _collect_job(draft, key)
    for deployment_id in command.deployments:
        _collect_deployment(draft, deployment_id)
    for node_id in command.nodes:
        _collect_node(draft, node_id)
    for row in filter(None, map(tables.failures.get, command.failures)):
        if current := row.current(draft.day_ns):
            draft.put(tables.failures, replace(row, failures=current))
        else:
            draft.remove(tables.failures, (row.namespace, row.job_id))
    tables.allocs.tidy()


def _forget_logs(draft: Draft, command: Collect) -> None:
    for row in filter(None, map(draft.tables.job_logs.get, command.expired_logs)):
        if row.modify_time_ns < draft.time_ns - RETENTION_NS:
            draft.remove(draft.tables.job_logs, row.key)
    for key in command.purged_logs:
        purge_logs(draft, *key)
        draft.remove(draft.tables.failures, key)


def _collect_job(draft: Draft, key: tuple[str, str]) -> None:
    job = draft.tables.jobs.get(key)
    if job is None:
        return
    counts = draft.tables.allocs.job_counts(key)
    unfinished = draft.tables.eval_counts(key)[1]
    if (counts is not None and counts.live) or unfinished or not (job.stop or job.status == JobStatus.DEAD):
        draft.drop(f"{key[0]}/{key[1]}", f"the job is {job.status}, with {unfinished} open evaluations")
        return
    if any(version.version_tag for version in draft.tables.versions(key)):
        draft.drop(f"{key[0]}/{key[1]}", "a version of the job has a tag, which keeps it")
        return
    purge_with_evaluations(draft, job, keeps_history=True)


def _collect_deployment(draft: Draft, deployment_id: str) -> None:
    row = draft.tables.deployments.get(deployment_id)
    if row is None:
        return
    if row.active:
        draft.drop(deployment_id, f"the deployment is {row.status}")
        return
    allocs = draft.tables.allocs.by_job((row.namespace, row.job_id))
    if any(alloc.deployment_id == deployment_id and not alloc.terminal for alloc in allocs):
        draft.drop(deployment_id, "allocations of the deployment are not over")
        return
    draft.remove_deployment(row)


def _collect_node(draft: Draft, node_id: str) -> None:
    node = draft.tables.nodes.get(node_id)
    if node is None:
        return
    if node.status != NodeStatus.DOWN:
        draft.drop(node_id, f"the node is {node.status}")
        return
    if any(not alloc.terminal for alloc in draft.tables.allocs.by_node(node_id)):
        draft.drop(node_id, "the node holds allocations that are not over")
        return
    remember_lost(draft, node)
    draft.remove_node(node)
    key = draft.tables.keys.of_node(node_id)
    # a node that comes back after all enrols again, but only if it has a join key
    if key is not None and not key.join_token:
        draft.remove_key(key)
