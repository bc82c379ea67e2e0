"""`encamp job outdated`."""

from collections.abc import Iterator

import click

from daemon.api.jobs import JOB_GET
from daemon.api.outdated import CHECK_S, ImageStatus, advice_for, image_status, tasks_to_check, unanswered
from daemon.api.pins import IMAGE_CHECK
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import Report, clean, table
from daemon.model.errors import DeadlineExceeded, Unavailable
from daemon.model.job import Job


@command("outdated", example="encamp job outdated\nencamp job outdated shop")
@click.argument("job", required=False, shell_complete=complete.jobs)
@json_option
@with_session
def outdated(session: Session, job: str | None, as_json: bool) -> int:
    """List the images whose tags have moved in their registries, and those that can no longer be pulled.

    A node asks each registry, with the credentials that a pull would use. Nothing is pulled or changed. Without JOB,
    it checks all jobs that are not stopped.

    Exits 0 when all images are current, 2 when any is listed, and 1 on an error.
    """
    if job is None:
        listed = session.jobs()
        stubs = [stub for stub in listed if not (stub.stop or stub.parent_id)]
    else:
        stubs = [resolve.job(session, job)]
    jobs = (session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job for stub in stubs)
    statuses = [status for whole in jobs for status in _statuses(session, whole)]
    session.show(statuses, _view, as_json=as_json)
    return 2 if any(image.status != "current" for image in statuses) else 0


def _statuses(session: Session, job: Job) -> Iterator[ImageStatus]:
    for group_name, task in tasks_to_check(job):
        try:
            answer = session.call(
                IMAGE_CHECK,
                id=job.id,
                namespace=job.namespace,
                group=group_name,
                task=task.name,
                timeout_s=CHECK_S,
            )
        except (Unavailable, DeadlineExceeded) as error:
            answer = unanswered(error)
        yield image_status(job, task, answer)


def _view(statuses: list[ImageStatus]) -> Report:
    listed = [image for image in statuses if image.status != "current"]
    if not listed:
        return ["All images are current." if statuses else "No job has an image from a registry."]
    has_namespaces = len({image.namespace for image in statuses}) > 1
    rows = [
        (
            clean(f"{image.job_id}@{image.namespace}" if has_namespaces else image.job_id),
            clean(image.image),
            image.status,
            clean(image.problem) or f"{_short(image.digest)} -> {_short(image.newest_digest)}",
        )
        for image in listed
    ]
    advice = advice_for(listed)
    return [*table(("Job", "Image", "Status", "Details"), rows), *([""] if advice else []), *advice]


def _short(digest: str) -> str:
    return digest.rpartition(":")[2][:12]
