"""Whether the canaries of a deployment still work when somebody promotes them. Pure."""

from __future__ import annotations

from collections.abc import Collection

from daemon.health.availability import Assessor, Purpose
from daemon.model.alloc import Allocation
from daemon.model.deployment import Deployment
from daemon.model.disruption import Availability
from daemon.state.state import State


def failing_canaries(
    state: State, deployment: Deployment, groups: Collection[str] | None, now_ns: int
) -> list[Allocation]:
    """Those that were judged healthy, but fail now. `groups`: None for all."""
    job = state.job_version(deployment.namespace, deployment.job_id, deployment.job_version)
    if job is None or not deployment.active:
        return []
    failing = []
    for name, progress in deployment.task_groups.items():
        group = job.group(name)
        if group is None or (groups is not None and name not in groups):
            continue
        assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns)
        for alloc in filter(None, map(state.alloc, progress.placed_canaries)):
            is_counted = alloc.is_canary and alloc.is_healthy and not alloc.terminal
            if is_counted and assessor.of(alloc) is Availability.FAILING:
                failing.append(alloc)
    return failing
