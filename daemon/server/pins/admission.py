"""The steps of admission for pins. A submission without pins keeps those that still apply, whatever its client."""

import re
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.jobspec.updates import is_destructive
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import IMAGE_REVISION, Job, Task, TaskGroup
from daemon.model.releases.pins import ImagePin
from daemon.model.security.registry_login import CONTAINER_DRIVERS
from daemon.server.submission import Submission
from daemon.state.job_versions import same_release
from plugins.image_names import DEFAULT_TAG, split_image
from plugins.images import UPLOAD_SCHEME

_CONTENT = re.compile(r"[0-9a-f]{64}")
_DIGEST = re.compile(r"(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})?")


def pin_uploads(submission: Submission) -> Job:
    """A name `upload://NAME` without a pin stands for the newest upload of that name."""
    job, current = submission.job, submission.current
    if not any(map(_names_upload, job.tasks)):
        return job

    def pinned(group: TaskGroup, task: Task) -> Task:
        if not _names_upload(task) or _applicable(task.image_pin, task) is not None:
            return task
        stored = current.task(group.name, task.name) if current is not None else None
        before = _applicable(stored.image_pin, task) if stored is not None else None
        newest = _newest_upload(submission, task.pinnable_image)
        is_same = before is not None and (newest is None or newest.contents == before.contents)
        return replace(task, image_pin=before if is_same else newest)

    return job.with_tasks(pinned)


def _names_upload(task: Task) -> bool:
    image = task.config.get("image")
    return isinstance(image, str) and image.startswith(UPLOAD_SCHEME) and task.driver in CONTAINER_DRIVERS


def _newest_upload(submission: Submission, image: str) -> ImagePin | None:
    try:
        upload = submission.state.uploads.find(submission.job.namespace, image.removeprefix(UPLOAD_SCHEME))
    except NotFound, InvalidInput:
        return None
    contents = {variant.arch: variant.content for variant in upload.variants}
    return (
        ImagePin(image=image, contents=contents, upload=upload.id, volumes=upload.volumes)
        if contents
        else None
    )


def keep_pins(submission: Submission) -> Job:
    """A project keeps a pin while the name stays. A job file keeps it, as in Nomad, until the task is replaced."""
    job, current = submission.job, submission.current
    if not (job.has_pins or (current is not None and current.has_pins)):
        return job
    given = job.with_tasks(lambda group, task: replace(task, image_pin=_applicable(task.image_pin, task)))
    if current is None:
        return given
    kept = given.with_tasks(lambda group, task: _with_stored_pin(task, current.task(group.name, task.name)))
    if job.is_project:
        return kept
    groups = (
        as_given if is_destructive(current, kept, as_given.name) else with_pins
        for as_given, with_pins in zip(given.task_groups, kept.task_groups, strict=True)
    )
    return replace(job, task_groups=tuple(groups))


def keep_migration_basis(submission: Submission) -> Job:
    """A submission that states no basis must not repeat a migration by that."""
    job, current = submission.job, submission.current
    if current is None or not job.has_migrations:
        return job

    def kept(group: TaskGroup, task: Task) -> Task:
        stored = current.task(group.name, task.name)
        if stored is None or task.migration_basis is not None or not group.once:
            return task
        return replace(task, migration_basis=stored.migration_basis)

    return job.with_tasks(kept)


def _applicable(pin: ImagePin | None, task: Task) -> ImagePin | None:
    return pin if pin is not None and pin.image == task.pinnable_image else None


def _with_stored_pin(task: Task, stored: Task | None) -> Task:
    if task.image_pin is not None or stored is None:
        return task
    return replace(task, image_pin=_applicable(stored.image_pin, task))


def check_pins(submission: Submission) -> Iterator[str]:
    for task in submission.job.tasks:
        pin = task.image_pin
        if pin is None:
            continue
        has_contents = bool(pin.contents) and all(map(_CONTENT.fullmatch, pin.contents.values()))
        if not (has_contents and _DIGEST.fullmatch(pin.digest)):
            yield f'task "{task.name}": its ImagePin is damaged; remove it, and use `encamp job run -pin`'


def check_uploaded_images(submission: Submission) -> Iterator[str]:
    """A plan goes without them, since a build may be about to upload them."""
    for task in filter(_names_upload, submission.job.tasks):
        image = task.config["image"]
        if task.image_pin is None:
            name = image.removeprefix(UPLOAD_SCHEME)
            yield (
                f'task "{task.name}": the namespace has no uploaded image {name}, or the name has ${{...}}; '
                f"`encamp image push {name}` uploads it"
            )
            continue
        offered = {node.attributes.get("cpu.arch", "") for node in submission.state.nodes()}
        if offered and offered.isdisjoint(task.image_pin.contents):
            yield (
                f'task "{task.name}": the image {image} is for {" and ".join(task.image_pin.contents)}, but the nodes '
                f"have {' and '.join(sorted(offered))}; build it with `--platform linux/{min(offered)}`, and push it"
            )


def pin_earlier_version(submission: Submission) -> Job:
    """For a revert to a version from before the first pin, which has recorded what that version ran."""
    earlier = submission.job
    later = [job for job in submission.state.job_versions(*earlier.key) if job.version > earlier.version]
    if not any(job.has_pins for job in later):
        return earlier

    def pinned(group: TaskGroup, task: Task) -> Task:
        for version in reversed(later):
            stored = version.task(group.name, task.name)
            if stored is None or stored.pinnable_image != task.pinnable_image:
                break
            if stored.meta.get(IMAGE_REVISION) != task.meta.get(IMAGE_REVISION):
                break
            if stored.image_pin is not None:
                return _with_stored_pin(task, stored) if stored.image_pin.was_running else task
        return task

    return earlier.with_tasks(pinned)


def warn_of_unpinned_revert(submission: Submission) -> Iterator[str]:
    """Where there is a sign that the name has stood for more than one image."""
    earlier, current = submission.job, submission.current
    assert current is not None
    if same_release(earlier, replace(current, stop=False)):
        return  # `job start`
    images = []
    for group in earlier.task_groups:
        for task in group.tasks:
            image = task.pinnable_image
            if not image or task.image_pin is not None or "@" in image or image.startswith(UPLOAD_SCHEME):
                continue
            now = current.task(group.name, task.name)
            if now is not None and now.pinnable_image == image and _may_have_moved(task, now):
                images.append(image)
    for image in dict.fromkeys(images):
        yield (
            f"this version has not recorded which image {image} was, so its tasks get the one that has this name "
            "now; versions of `encamp job run -pin` and `encamp deploy` record it"
        )


def _may_have_moved(earlier: Task, now: Task) -> bool:
    if now.image_pin is not None or earlier.meta.get(IMAGE_REVISION) != now.meta.get(IMAGE_REVISION):
        return True
    is_pulled_again = now.config.get("force_pull") or now.config.get("pull_policy") == "always"
    return bool(is_pulled_again) or split_image(now.pinnable_image)[1] == DEFAULT_TAG
