"""Finds what a word on the command line means: `JOB`, `JOB/GROUP` or, where a command takes one, an allocation.

Theory: a job of exactly that name comes first, because the names of launches have a slash too.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from daemon.api.allocs import ALLOC_LIST
from daemon.api.jobs import JOB_GET
from daemon.cli import resolve
from daemon.cli.session import Session
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job, TaskGroup

_ALLOCATION_PREFIX = re.compile(r"[0-9a-f][0-9a-f-]+")


class Target(NamedTuple):
    job: Job
    #: "": the whole job.
    group_name: str = ""

    def __str__(self) -> str:
        return f"{self.job.id}/{self.group_name}" if self.group_name else self.job.id

    def one_group(self) -> TaskGroup:
        """The named group, or the job's only one. Raises: InvalidInput."""
        groups = [group for group in self.job.task_groups if self.group_name in ("", group.name)]
        if len(groups) != 1:
            raise InvalidInput(f'job "{self.job.id}" has several groups; choose one of {_choices(self.job)}')
        return groups[0]


def find(session: Session, typed: str) -> Target:
    """A job, also by a prefix, or one of its groups. Raises: NotFound, InvalidInput."""
    if (target := _exact(session, typed)) is not None:
        return target
    job_id, _, group_name = typed.rpartition("/")
    try:
        return Target(_by_prefix(session, typed))
    except NotFound:
        if not job_id:
            raise
    job = _by_prefix(session, job_id)
    if job.group(group_name) is None:
        raise NotFound(f'job "{job.id}" has no group "{group_name}"; it has {_choices(job)}')
    return Target(job, group_name)


def find_with_allocations(session: Session, typed: str) -> Target | Allocation:
    """Like `find`, but the prefix of an allocation's id means that allocation. Raises: NotFound, InvalidInput."""
    allocs = _allocations(session, typed)
    if not allocs:
        return find(session, typed)
    job = _job(session, typed)
    if job is None:
        return resolve.allocation(session, typed)
    if others := [alloc for alloc in allocs if alloc.job_id != job.id]:
        raise InvalidInput(
            f'"{typed}" is a job, and also the prefix of an allocation of job "{others[0].job_id}"; write '
            f"{_choices(job)} for the job, or {others[0].id[:8]} for the allocation"
        )
    return resolve.allocation(session, typed) if len(allocs) == 1 else Target(job)


def _exact(session: Session, typed: str) -> Target | None:
    if (job := _job(session, typed)) is not None:
        return Target(job)
    job_id, _, group_name = typed.rpartition("/")
    job = _job(session, job_id) if job_id else None
    return Target(job, group_name) if job is not None and job.group(group_name) is not None else None


def _job(session: Session, job_id: str) -> Job | None:
    if session.namespace == "*":
        return None
    try:
        return session.call(JOB_GET, id=job_id).job
    except (NotFound, PermissionDenied):
        # the search by prefix explains both
        return None


def _by_prefix(session: Session, typed: str) -> Job:
    stub = resolve.job(session, typed)
    return session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job


def _allocations(session: Session, typed: str) -> list[Allocation]:
    if not _ALLOCATION_PREFIX.fullmatch(typed):
        return []
    return [alloc for page in session.pages(ALLOC_LIST, prefix=typed) for alloc in page.allocations]


def _choices(job: Job) -> str:
    return ", ".join(f"{job.id}/{group.name}" for group in job.task_groups)
