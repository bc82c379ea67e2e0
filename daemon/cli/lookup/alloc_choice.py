"""Finds the allocation and the task that a command means, from an id, or from a job with a group and a task."""

lazy import shlex

from daemon.api.allocs import ALLOC_GET
from daemon.api.databases import DATABASE_STATUS
from daemon.cli.connection.session import Session
from daemon.cli.lookup import resolve, targets
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
lazy from daemon.api.job_list import JobStub


def choose(
    session: Session, typed: str | None, *, job: bool = False, group: str = "", task: str = ""
) -> tuple[Allocation, Job | None]:
    """The allocation that the user means. With `job`, `typed` is a job; the result is its newest running allocation.

    If none is running, it is the newest one.

    Raises: InvalidInput, NotFound.
    """
    if not typed:
        raise InvalidInput("specify an allocation, or a job with -job")
    if not job:
        return in_full(session, resolve.allocation(session, typed))
    with session.reading():
        targets.ask_ahead(session, typed, allocations=True)
        stub, group = targets.locate(session, typed, group)
        return in_full(session, _of_job(session, stub, group, task))


def choose_instance(session: Session, typed: str, *, group: str, task: str) -> tuple[Allocation, Job | None]:
    """Like `choose`, for ALLOC, JOB or JOB/GROUP. A job must leave no doubt about the group.

    Raises: InvalidInput, NotFound.
    """
    with session.reading():
        if not targets.looks_like_allocation(typed):
            targets.ask_ahead(session, typed, allocations=True)
        return in_full(session, _instance(session, typed, group, task))


def _instance(session: Session, typed: str, group: str, task: str) -> Allocation:
    target = targets.find_with_allocations(session, typed)
    if isinstance(target, Allocation):
        return target
    job = target.job
    group = targets.one_of(target.group_name, group)
    if not group:
        with_task = [candidate.name for candidate in job.task_groups if candidate.task(task) is not None]
        group = with_task[0] if len(with_task) == 1 else target.one_group().name
    return _of_job(session, job, group, task)


def in_full(session: Session, listed: Allocation) -> tuple[Allocation, Job | None]:
    """An allocation of a list with all its fields, and the version of its job."""
    answer = session.call(ALLOC_GET, id=listed.id, namespace=listed.namespace)
    return answer.allocation, answer.job


def _of_job(session: Session, stub: Job | JobStub, group: str, task: str) -> Allocation:
    found = [
        each
        for each in session.allocations(job=stub.id, namespace=stub.namespace)
        if not group or each.task_group == group
    ]
    if task:
        found = [each for each in found if task in each.task_states or task in each.allocated_resources.tasks]
    if not found:
        where = f' in group "{group}"' if group else ""
        what = f' with task "{task}"' if task else ""
        raise NotFound(
            f'job "{stub.id}" has no allocation{where}{what}; `encamp job why {shlex.quote(stub.id)}` says why'
        )
    running = [each for each in found if each.client_status == "running"]
    newest = max(running or found, key=lambda each: (each.create_time_ns, each.create_index))
    return _primary(session, newest, running) or newest if len(running) > 1 else newest


def _primary(session: Session, newest: Allocation, running: list[Allocation]) -> Allocation | None:
    """None unless its group is a database with a standby."""
    job = in_full(session, newest)[1]
    group = job.group(newest.task_group) if job is not None else None
    if group is None or group.postgres is None:
        return None
    found = session.call(DATABASE_STATUS, job_id=newest.job_id, namespace=newest.namespace, group=group.name)
    [database] = found.databases
    alloc_ids = {instance.alloc_id for instance in database.instances if instance.is_primary}
    return next((alloc for alloc in running if alloc.id in alloc_ids), None)


def task_names(alloc: Allocation, job: Job | None) -> list[str]:
    """Names of an allocation's tasks: main tasks first, otherwise in the order of the job file."""
    group = job.group(alloc.task_group) if job is not None else None
    if group is None:
        return sorted(set(alloc.task_states) | set(alloc.allocated_resources.tasks))
    return [task.name for task in sorted(group.tasks, key=lambda task: task.lifecycle is not None)]


def choose_task(alloc: Allocation, job: Job | None, typed: str) -> str:
    """The task that the user means: the named one, the only one, or the only main one.

    Raises: InvalidInput that lists the tasks; NotFound.
    """
    names = task_names(alloc, job)
    if typed:
        if names and typed not in names:
            raise NotFound(f'allocation {alloc.id[:8]} has no task "{typed}"; it has: {", ".join(names)}')
        return typed
    group = job.group(alloc.task_group) if job is not None else None
    main = [task.name for task in group.tasks if task.lifecycle is None] if group is not None else names
    if len(names) == 1 or len(main) == 1:
        return (main or names)[0]
    raise InvalidInput(
        f"allocation {alloc.id[:8]} has several tasks; select one with -task: {', '.join(names) or '(none known yet)'}"
    )
