"""Finds what a word on the command line means: `JOB`, `JOB/GROUP` or, where a command takes one, an allocation.

Theory: a job of exactly that name comes first, because the names of launches have a slash too. Then comes a group of
an exactly named job, and only then prefixes. Each form can have a namespace, as in `shop/web@staging`.
"""

import re
from contextlib import suppress
from typing import NamedTuple

from daemon.cli.connection.session import Session
from daemon.cli.lookup import resolve
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job, TaskGroup
lazy from daemon.api.allocs import ALLOC_LIST
lazy from daemon.api.job_list import JOB_LIST, JobStub
lazy from daemon.api.jobs import JOB_GET
lazy from daemon.model.alloc import Allocation

_ALLOCATION_PREFIX = re.compile(r"[0-9a-f]{2,8}|[0-9a-f]{8}-[0-9a-f-]{0,27}")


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
    """A job or one of its groups, for a command that acts in it. Raises: NotFound, InvalidInput.

    No prefix counts: once `preview-login` is gone, its commands must not run in `preview-login-fix`.
    """
    session, typed = resolve.in_namespace(session, typed)
    with session.reading():
        ask_ahead(session, typed)
        stub, group_name = locate(session, typed)
        target = Target(_job(session, stub), group_name)
    if typed != str(target):
        raise NotFound(
            f'nothing is named "{typed}", and this command takes no prefix; did you mean "{target}"?'
        )
    return target


def locate(session: Session, typed: str, group_option: str = "") -> tuple[JobStub, str]:
    """Like `find`, but a prefix counts, and a plain `JOB` needs no right to read the job.

    `group_option`: a group that is named apart. Raises: NotFound, InvalidInput.
    """
    session, typed = resolve.in_namespace(session, typed)
    if "/" not in typed.strip("/"):
        return resolve.job(session, typed), group_option
    with session.reading():
        ask_ahead(session, typed)
        stub, group_name = _with_slash(session, typed)
    return stub, one_of(group_name, group_option)


def ask_ahead(session: Session, typed: str, *, allocations: bool = False) -> None:
    """Within `Session.reading`, begin what a lookup asks if `typed` is an exact JOB or JOB/GROUP."""
    if session.settings.namespace == "*" or "@" in typed:
        return
    job_id, namespace = typed.rpartition("/")[0] or typed, session.namespace or "default"
    if job_id != typed:
        for children in (False, True):
            session.begin_page(JOB_LIST, prefix=typed, children=children)
    session.begin_page(JOB_LIST, prefix=job_id)
    session.begin(JOB_GET, id=job_id, namespace=namespace)
    if allocations:
        session.begin_page(ALLOC_LIST, job=job_id, namespace=namespace)


def one_of(group_name: str, group_option: str) -> str:
    """The group of `JOB/GROUP`, or the one that is named apart. Raises: InvalidInput."""
    if group_name and group_option not in ("", group_name):
        raise InvalidInput(f'"{group_name}" and "{group_option}" are two groups; name one')
    return group_name or group_option


def _with_slash(session: Session, typed: str) -> tuple[JobStub, str]:
    if (stub := _exactly(session, typed)) is not None:
        return stub, ""
    job_id, _, group_name = typed.rpartition("/")
    stub = _exactly(session, job_id)
    if stub is not None and _job(session, stub).group(group_name) is not None:
        return stub, group_name
    with suppress(NotFound):
        return resolve.job(session, typed), ""
    stub = stub or resolve.job(session, job_id)
    job = _job(session, stub)
    if job.group(group_name) is None:
        raise NotFound(f'job "{job.id}" has no group "{group_name}"; it has {_choices(job)}')
    return stub, group_name


def find_with_allocations(session: Session, typed: str) -> Target | Allocation:
    """Like `find`, but the prefix of an allocation's id means that allocation. Raises: NotFound, InvalidInput."""
    return allocation_meant(session, typed) or find(session, typed)


def looks_like_allocation(typed: str) -> bool:
    return bool(_ALLOCATION_PREFIX.fullmatch(typed))


def allocation_meant(session: Session, typed: str) -> Allocation | None:
    """None: the word can only be a job or a group. Raises: NotFound, InvalidInput."""
    session, typed = resolve.in_namespace(session, typed)
    if not looks_like_allocation(typed):
        return None
    allocs = allocations_with_prefix(session, typed)
    # a word that looks like an id is never the prefix of a job: it may be that of an allocation that is gone
    stub = _exactly(session, typed)
    if stub is None and not allocs:
        raise NotFound(
            f'no allocation has the id or prefix "{typed}", and no job that name; see `encamp job status`'
        )
    if stub is None:
        return resolve.allocation(session, typed)
    others = [alloc for alloc in allocs if (alloc.namespace, alloc.job_id) != (stub.namespace, stub.id)]
    if others:
        raise InvalidInput(
            f'"{typed}" is a job, and also the prefix of an allocation of job "{others[0].job_id}"; write '
            f"{_choices(_job(session, stub))} for the job, or {others[0].id[: max(8, len(typed) + 2)]} for the "
            "allocation"
        )
    return resolve.allocation(session, typed) if len(allocs) == 1 else None


def allocations_with_prefix(session: Session, typed: str) -> list[Allocation]:
    if not looks_like_allocation(typed):
        return []
    return session.allocations(prefix=typed)


def _exactly(session: Session, job_id: str) -> JobStub | None:
    """Raises: InvalidInput if several namespaces have the job; PermissionDenied."""
    return resolve.only_exact(session, job_id, resolve.jobs_with_prefix(session, job_id))


def _job(session: Session, stub: JobStub) -> Job:
    return session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job


def _choices(job: Job) -> str:
    return ", ".join(f"{job.id}/{group.name}" for group in job.task_groups)
