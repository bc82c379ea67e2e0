"""The `scaling` blocks of a job as objects of their own, with ids. Pure.

Theory: nothing is stored. The id is derived from the target, so every server and every version of the job agree on it.
"""

import hashlib
from collections.abc import Iterator
from typing import Any

from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.scheduling.scaling import ScalingPolicy, TaskScaling

HORIZONTAL = "horizontal"


class JobPolicy(Wire, frozen=True, kw_only=True):
    """One `scaling` block. `target` has the keys Namespace, Job and Group, and for the block of a task also Task."""

    id: str
    namespace: str
    type: str
    target: dict[str, str] = {}
    min: int = 0
    max: int = 0
    #: false for a job that is stopped, which an autoscaler must not scale.
    enabled: bool = True
    policy: dict[str, Any] = {}
    create_index: int = 0
    modify_index: int = 0


def policies_of(job: Job) -> Iterator[JobPolicy]:
    """The policies of a job's groups and tasks. A job that was launched or dispatched has none of its own."""
    for group in () if job.parent_id else job.task_groups:
        if group.scaling is not None:
            yield _policy(job, group.scaling, HORIZONTAL, Group=group.name)
        for task in group.tasks:
            for block in task.scaling_policies:
                yield _policy(job, block, block.type, Group=group.name, Task=task.name)


def policy_id(type_: str, target: dict[str, str]) -> str:
    """It has the form of a UUID."""
    named = "\0".join((type_, *(target.get(key, "") for key in ("Namespace", "Job", "Group", "Task"))))
    digits = hashlib.sha256(named.encode()).hexdigest()
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32]))


def _policy(job: Job, block: ScalingPolicy | TaskScaling, type_: str, **place: str) -> JobPolicy:
    target = {"Namespace": job.namespace, "Job": job.id, **place}
    return JobPolicy(
        id=policy_id(type_, target),
        namespace=job.namespace,
        type=type_,
        target=target,
        min=block.min,
        max=block.max,
        enabled=block.enabled and not job.stop,
        policy=block.policy,
        create_index=job.create_index,
        modify_index=job.job_modify_index,
    )
