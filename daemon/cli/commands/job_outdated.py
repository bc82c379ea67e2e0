"""`encamp job outdated`."""

from __future__ import annotations

from collections.abc import Iterator

import click

from daemon.api.job_list import JOB_LIST
from daemon.api.jobs import JOB_GET
from daemon.api.pins import IMAGE_CHECK, ImageCheckResponse
from daemon.cli import complete, resolve
from daemon.cli.framework import command, json_option
from daemon.cli.session import Session
from daemon.cli.text import Report, clean, table
from daemon.cli.with_session import with_session
from daemon.model.base import Wire
from daemon.model.errors import DeadlineExceeded, Unavailable
from daemon.model.job import Job, Task
from plugins.images import UPLOAD_SCHEME, RegistryAnswer

_CHECK_S = 60.0
_ADVICE = {
    "moved": "`encamp deploy -pull` or `encamp job run -pull` takes the new images.",
    "removed": "A node that lacks a removed image cannot start its task; take a newer one with -pull.",
    "denied": "`encamp registry login HOST` stores new credentials.",
}


class ImageStatus(Wire, frozen=True, kw_only=True):
    """`status`: current, moved, removed, denied or unknown."""

    namespace: str
    job_id: str
    image: str
    status: str
    digest: str
    newest_digest: str
    problem: str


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
        listed = (stub for page in session.pages(JOB_LIST) for stub in page.jobs)
        stubs = [stub for stub in listed if not (stub.stop or stub.parent_id)]
    else:
        stubs = [resolve.job(session, job)]
    jobs = (session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job for stub in stubs)
    statuses = [status for whole in jobs for status in _statuses(session, whole)]
    session.show(statuses, _view, as_json=as_json)
    return 2 if any(image.status != "current" for image in statuses) else 0


def _statuses(session: Session, job: Job) -> Iterator[ImageStatus]:
    users = {
        (task.pinnable_image, task.image_pin and task.image_pin.digest): (group.name, task)
        for group in job.task_groups
        for task in group.tasks
        if _is_from_registry(task)
    }
    for (image, _), (group_name, task) in users.items():
        try:
            answer = session.call(
                IMAGE_CHECK,
                id=job.id,
                namespace=job.namespace,
                group=group_name,
                task=task.name,
                timeout_s=_CHECK_S,
            )
        except (Unavailable, DeadlineExceeded) as error:
            if error.details.get("too_old"):
                raise
            answer = ImageCheckResponse(newest=RegistryAnswer(problem=error.message))
        yield ImageStatus(
            namespace=job.namespace,
            job_id=job.id,
            image=image,
            status=_judge(answer, is_built=task.image_pin is not None and task.image_pin.is_built),
            digest=answer.digest,
            newest_digest=answer.newest.digest,
            problem=answer.newest.problem,
        )


def _is_from_registry(task: Task) -> bool:
    if task.image_pin is not None and not task.image_pin.digest:
        return False
    is_pulled = task.config.get("pull_policy") != "never"
    return is_pulled and bool(task.pinnable_image) and not task.pinnable_image.startswith(UPLOAD_SCHEME)


def _judge(answer: ImageCheckResponse, *, is_built: bool) -> str:
    if answer.newest.is_denied:
        return "denied"
    if answer.newest.is_missing or (answer.own is not None and answer.own.is_missing):
        return "removed"
    if not answer.newest.digest:
        return "unknown"
    # without a pin or a container, the next start takes what the registry has
    return "current" if is_built or answer.digest in ("", answer.newest.digest) else "moved"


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
    advice = [text for status, text in _ADVICE.items() if any(image.status == status for image in listed)]
    return [*table(("Job", "Image", "Status", "Details"), rows), *([""] if advice else []), *advice]


def _short(digest: str) -> str:
    return digest.rpartition(":")[2][:12]
