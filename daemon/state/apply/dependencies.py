"""Apply: the groups of a deployment that wait for their dependencies. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.enums import DeploymentStatus
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.deployments import DeploymentWait


@applies(DeploymentWait)
def apply_deployment_wait(draft: Draft, command: DeploymentWait) -> None:
    """Pause and restart progress deadlines."""
    row = draft.tables.deployments.get(command.deployment_id)
    if row is None or not row.active:
        draft.drop(command.deployment_id, "the deployment has ended")
        return
    groups = dict(row.task_groups)
    for name, group in row.task_groups.items():
        if (waits := name in command.groups) != group.waiting:
            runs = not waits and group.progress_deadline_ns and row.status == DeploymentStatus.RUNNING
            by_ns = draft.time_ns + group.progress_deadline_ns if runs else 0
            groups[name] = replace(group, waiting=waits, require_progress_by_ns=by_ns)
    draft.put_deployment(replace(row, task_groups=groups))
