"""A release waits for a lost node that an instance cannot leave: a revert could not start that either. Pure."""

from msgspec.structs import replace

from daemon.model.releases.deployment import Deployment
from daemon.state.state import State


def with_deadlines_after_outages(state: State, row: Deployment) -> Deployment:
    """A group has no progress deadline while it waits for such a node, and a new one when that returns."""
    allocs = state.allocs_by_job(row.namespace, row.job_id, brief=True)
    newest = {alloc.name: alloc for alloc in sorted(allocs, key=lambda alloc: alloc.create_index)}
    groups = dict(row.task_groups)
    for alloc in newest.values():
        progress = groups.get(alloc.task_group)
        node = state.node(alloc.node_id)
        if progress is None or node is None or not progress.require_progress_by_ns:
            continue
        if alloc.index >= progress.desired_total:
            continue
        if not node.lost:
            returned_by_ns = node.status_updated_at_ns + progress.progress_deadline_ns
            by_ns = max(progress.require_progress_by_ns, returned_by_ns)
            groups[alloc.task_group] = replace(progress, require_progress_by_ns=by_ns)
        elif alloc.deployment_id != row.id:
            groups[alloc.task_group] = replace(progress, require_progress_by_ns=0)
    return replace(row, task_groups=groups)
