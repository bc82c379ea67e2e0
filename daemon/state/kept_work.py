"""Finished work stays finished: which allocations of a batch job count for its next version. Pure.

Theory: an allocation belongs to one version, and only those of the newest version count. So a completed allocation is
moved to the new version, unless that asks for other work. Everything else then treats it as it did before. Other
encrypted values are no other work, and a job that is started after a stop goes on where it was.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.completion import did_its_work
from daemon.state import since
from daemon.state.job_versions import without_values


def _unchanged_counts(old: Job, new: Job) -> dict[str, int]:
    """The new counts of the groups whose work is the same. A step is repeated after any step before it has changed."""
    if new.type is not JobType.BATCH or old.stop or new.stop:
        return {}
    unchanged = [group for group in new.task_groups if not is_destructive(old, new, group.name)]
    earlier_steps = {group.name: _earlier_steps(new, group) for group in unchanged}
    old_counts = {group.name: group.count for group in old.task_groups}
    recounted = {group.name for group in unchanged if group.count != old_counts[group.name]}
    while True:
        identical = earlier_steps.keys() - recounted
        repeated = [name for name, steps in earlier_steps.items() if not steps <= identical]
        if not repeated:
            return {group.name: group.count for group in unchanged if group.name in earlier_steps}
        for name in repeated:
            del earlier_steps[name]


def _earlier_steps(job: Job, group: TaskGroup) -> set[str]:
    own = (dependency for dependency in job.dependencies(group) if dependency.job in ("", job.id))
    return {dependency.group for dependency in own} - {"", group.name}


def completed(job: Job, allocs: Iterable[Allocation]) -> list[Allocation]:
    """Those that have done their work for this version."""
    return [alloc for alloc in allocs if alloc.job_version == job.version and did_its_work(alloc)]


def kept(old: Job, new: Job, allocs: Iterable[Allocation], feature_level: int) -> list[Allocation]:
    """The completed allocations of `old` that need not run again for `new`."""
    if feature_level >= since.RESUMED_WORK and new.type is JobType.BATCH:
        old, new = without_values(old), without_values(new)
    counts = _unchanged_counts(old, new) if feature_level >= since.KEPT_WORK else {}
    if not counts:
        return []
    return [alloc for alloc in completed(old, allocs) if alloc.index < counts.get(alloc.task_group, 0)]


def moved(alloc: Allocation, job: Job) -> Allocation:
    """The allocation as one of this version."""
    return replace(alloc, job_version=job.version, job_spec_index=job.job_modify_index)
