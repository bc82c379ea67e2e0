"""Which images of a job to ask their registries about, and what the answers of `Image.Check` mean. Pure."""

from collections.abc import Sequence

from daemon.api.pins import ImageCheckResponse
from daemon.model.base import Wire
from daemon.model.errors import EncampError
from daemon.model.job import Job, Task
from plugins.images import UPLOAD_SCHEME, RegistryAnswer

#: the time for one `Image.Check`.
CHECK_S = 60.0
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


def tasks_to_check(job: Job) -> list[tuple[str, Task]]:
    """One task for each image from a registry, with the name of its group."""
    users = {
        (task.pinnable_image, task.image_pin and task.image_pin.digest): (group.name, task)
        for group in job.task_groups
        for task in group.tasks
        if _is_from_registry(task)
    }
    return list(users.values())


def unanswered(error: EncampError) -> ImageCheckResponse:
    """In place of a node that was unavailable or too slow."""
    return ImageCheckResponse(newest=RegistryAnswer(problem=error.message))


def image_status(job: Job, task: Task, answer: ImageCheckResponse) -> ImageStatus:
    return ImageStatus(
        namespace=job.namespace,
        job_id=job.id,
        image=task.pinnable_image,
        status=_judge(answer, is_built=task.image_pin is not None and task.image_pin.is_built),
        digest=answer.digest,
        newest_digest=answer.newest.digest,
        problem=answer.newest.problem,
    )


def advice_for(statuses: Sequence[ImageStatus]) -> list[str]:
    return [text for status, text in _ADVICE.items() if any(image.status == status for image in statuses)]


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
