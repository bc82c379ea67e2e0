"""Rules for `depends_on` blocks, and for groups that run once. Pure."""

from collections.abc import Callable, Iterator
lazy from graphlib import CycleError, TopologicalSorter

from daemon.jobspec.diagnostics import nearest
from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report, step
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.dependency import CONDITIONS, Dependency

#: (job id, group).
Vertex = tuple[str, str]
#: a job of the same namespace, by its id.
FindJob = Callable[[str], Job | None]


def check_dependencies(job: Job, report: Report) -> None:
    """Check what can be checked without the other jobs."""
    for at, each in enumerate(job.depends_on):
        inner = report.below(f"depends_on[{at}]")
        inner.need(
            bool(each.job),
            "",
            "a job can depend only on another job",
            "set job, or move the block to a group",
        )
        _check(job, each, inner)
    for group in job.task_groups:
        if group.once:
            message = "only a group of a service job can run once; all groups of a batch job do"
            report.below(step("group", group.name)).need(job.type is JobType.SERVICE, "once", message)
        if group.may_complete and (group.once or job.type is not JobType.SERVICE):
            message = "may_complete is for the groups of a service job that do not run once"
            report.below(step("group", group.name)).error("may_complete", message)
        for at, each in enumerate(group.depends_on):
            inner = report.below(step("group", group.name), f"depends_on[{at}]")
            inner.need(bool(each.job or each.group), "", "depends_on needs a group or a job", 'group = "db"')
            _check(job, each, inner)
    if job.has_dependencies and (found := cycle(job, lambda _: None)):
        place = report.below(step("group", found[0][1]))
        place.error("depends_on[0]", cycle_text(job, found), "remove one of these dependencies")


def _check(job: Job, dependency: Dependency, report: Report) -> None:
    if dependency.condition:
        one_of(report, "condition", dependency.condition, CONDITIONS)
    report.need(dependency.timeout_ns >= 0, "timeout", "timeout cannot be negative")
    report.need(
        not (dependency.restart and dependency.job), "restart", "restart follows only a group of this job"
    )
    names_own_group = dependency.group and not dependency.job
    if not names_own_group:
        return
    target = job.group(dependency.group)
    if target is None:
        advice = (
            nearest(dependency.group, [each.name for each in job.task_groups]) or "set job for another job's"
        )
        report.error("group", f'the job has no group "{dependency.group}"', advice)
    elif target.schedule is not None:
        report.error("group", f'the group "{target.name}" runs by its schedule, so nothing can wait for it')
    elif dependency.condition == "complete" and not job.ends(target):
        advice = 'write once = true in that group, or wait for "healthy"'
        report.error(
            "condition", f'the group "{target.name}" runs until it is stopped, and never completes', advice
        )


def targets(job: Job, dependency: Dependency, find: FindJob) -> Iterator[tuple[Job, TaskGroup]]:
    """The groups that a dependency of the job names, as far as they exist."""
    other = find(dependency.job) if dependency.job not in ("", job.id) else job
    if other is None or not (dependency.job or dependency.group):
        return
    if not dependency.group:
        for each in other.task_groups:
            yield other, each
    elif (group := other.group(dependency.group)) is not None:
        yield other, group


def cycle(job: Job, find: FindJob) -> list[Vertex]:
    """Groups that wait for each other, if the job's dependencies lead to some; the first is repeated at the end."""

    def find_with_this_version(job_id: str) -> Job | None:
        return job if job_id == job.id else find(job_id)

    graph: dict[Vertex, list[Vertex]] = {}
    queue = [(job, group) for group in job.task_groups]
    for owner, group in queue:
        if (owner.id, group.name) not in graph:
            found: list[tuple[Job, TaskGroup]] = []
            for dependency in owner.dependencies(group):
                found += targets(owner, dependency, find_with_this_version)
            graph[owner.id, group.name] = [(other.id, target.name) for other, target in found]
            queue += found
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return error.args[1][::-1]  # type: ignore[no-any-return]
    return []


def cycle_text(job: Job, found: list[Vertex]) -> str:
    """The error for a cycle."""
    names = (group if job_id == job.id else f"{job_id}.{group}" for job_id, group in found)
    return f"these groups would wait for each other: {' -> '.join(names)}"
