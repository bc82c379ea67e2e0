"""Hides the environment of a project that has private values in plain text from callers who may not submit it.

Whoever may submit a job can make it print its values. daemon/model/releases/projects.py explains such projects.
"""

from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.jobspec.difftypes import JobDiff
from daemon.model.job import Job
from daemon.model.releases.projects import CONVERTED, HIDDEN, has_plain_values
from daemon.state.state import State
lazy from daemon.jobspec.hidden import without_values


def is_hidden(job: Job, rights: Rights, state: State) -> bool:
    """Whether the caller must not see the `env` of this version."""
    if rights.has("register-job", job.namespace):
        return False
    if job.is_project:
        return has_plain_values(job)
    # only its source marks a project that 0.3 has converted. Some versions have none, and neither has a run
    key = job.namespace, job.principal_id
    own = state.job_source(*key, job.version) if job.principal_id == job.id else None
    sources = (
        [own] if own else (state.job_source(*key, version.version) for version in state.job_versions(*key))
    )
    return any(source is not None and source.source.startswith(CONVERTED) for source in sources)


def visible_job(job: Job, rights: Rights, state: State) -> Job:
    if not is_hidden(job, rights, state):
        return job
    return job.with_tasks(lambda _, task: replace(task, env=dict.fromkeys(task.env, HIDDEN)))


def visible_diff(diff: JobDiff, old: Job | None, new: Job, rights: Rights, state: State) -> JobDiff:
    hides_old = old is not None and is_hidden(old, rights, state)
    hides_new = is_hidden(new, rights, state)
    return without_values(diff, hides_old=hides_old, hides_new=hides_new) if hides_old or hides_new else diff


def visible_answer(answer: Any, rights: Rights, state: State) -> Any:
    """An answer with stored jobs, and with their differences, as the caller may see it. Others stay as they are."""
    if "register-job" in rights.everywhere:
        return answer
    changes: dict[str, Any] = {}
    if isinstance(job := getattr(answer, "job", None), Job):
        changes["job"] = visible_job(job, rights, state)
        if diff := getattr(answer, "diff", None):
            changes["diff"] = visible_diff(diff, state.job(*job.key), job, rights, state)
    for field in ("jobs", "versions"):
        jobs = getattr(answer, field, None)
        if isinstance(jobs, tuple) and jobs and isinstance(jobs[0], Job):
            changes[field] = tuple(visible_job(each, rights, state) for each in jobs)
    if getattr(answer, "diffs", None):
        changes["diffs"] = tuple(
            visible_diff(diff, old, new, rights, state)
            for diff, (new, old) in zip(answer.diffs, pairwise(answer.versions), strict=True)
        )
    return replace(answer, **changes) if changes else answer
