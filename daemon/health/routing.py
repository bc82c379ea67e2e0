"""Which of the instances in the catalog a route avoids while it has others. Pure."""

from __future__ import annotations

from daemon.health.availability import Assessor, Purpose
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.service import Health, ServiceInstance
from daemon.state.state import State


def is_last_resort(
    state: State, job: Job, group: TaskGroup, alloc: Allocation, routed: ServiceInstance
) -> bool:
    """Whether the routed service warns, or another service of the instance, such as its backend, is not up yet."""
    services = state.services.of_alloc(alloc.id)
    registered = {service.task for service in services}
    for task in group.tasks:
        is_checked = task.lifecycle is None and any(service.checks for service in task.services)
        if is_checked and task.name not in registered:
            return True
    doubtful = [
        service
        for service in services
        if service.status is not Health.PASSING and (service.id == routed.id or not service.pass_time_ns)
    ]
    if not doubtful:
        return False
    assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns=0)
    return not all(assessor.passes(alloc, service) for service in doubtful)
