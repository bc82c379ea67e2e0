"""Finds features in a job struct that this version does not support. Pure.

Theory: for job files, the schema refuses these features. This module protects the servers against jobs that arrive as
structs. Both use the same messages.
"""

from __future__ import annotations

from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.support import MESSAGE
from daemon.model.job import Job, Task


def check_unsupported(job: Job, report: Report) -> None:
    """Report everything in the job that is known but not supported."""
    if job.payload or job.dispatched:
        report.error("", "a submitted job cannot have a payload; only dispatched jobs have one")
    for group in job.task_groups:
        inner = report.below(step("group", group.name))
        for task in group.tasks:
            _task(task, inner.below(step("task", task.name)))


def _say(report: Report, key: str, what: str) -> None:
    report.error(key, MESSAGE.format(what=what))


def _task(task: Task, report: Report) -> None:
    inner = report.below("resources")
    if task.resources.secrets_mb:
        _say(inner, "secrets", '"secrets"')
