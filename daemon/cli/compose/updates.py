"""What `job run`, `job plan` and `apply` ask of a cluster that may run a Compose project already."""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import cache, partial
from types import MappingProxyType

from msgspec.structs import replace

from daemon.api.acl import ACL_CHECK
from daemon.api.allocs import ALLOC_LIST, ALLOC_PULL, PULL_SINCE, Pulled
from daemon.api.autopilot import SERVER_MEMBERS
from daemon.api.jobs import JOB_GET, JOB_PLAN, JOB_VALIDATE
from daemon.api.node_list import NODE_LIST
from daemon.api.volumes import VOLUME_LIST
from daemon.cli.compose.mount_data import is_vacant, node_with
from daemon.cli.ports import features
from daemon.cli.session import CALL_S, Session
from daemon.cli.text import clean
from daemon.compose.edition import META, Deployed, Registered
from daemon.jobspec.difftypes import JobDiff
from daemon.jobspec.updates import changes_pin, is_destructive
from daemon.model.alloc import Allocation
from daemon.model.base import decode
from daemon.model.defaults import canonicalize
from daemon.model.editions import RELEASES_EDITION, edition_of
from daemon.model.enclosure import Enclosure
from daemon.model.enums import ClientStatus
from daemon.model.errors import (
    InvalidInput,
    NotFound,
    PermissionDenied,
    Unavailable,
    index_conflict,
)
from daemon.model.job import IMAGE_REVISION, Job, MigrationBasis, Task, TaskGroup
from daemon.model.resources import Network
from daemon.model.volume import anonymous_name
from plugins.images import UPLOAD_SCHEME

_ADMISSION_S = 30.0


def deployed(session: Session, namespace: str, name: str) -> Deployed:
    """The job of a project, the level of the servers, and the volumes."""
    job, is_hidden = None, False
    try:
        job = session.call(JOB_GET, id=name, namespace=namespace, allow_stale=False).job
    except (NotFound, PermissionDenied) as error:
        if is_hidden := isinstance(error, PermissionDenied):
            with suppress(PermissionDenied, InvalidInput):
                job, is_hidden = _outline(session, namespace, name), False
    try:
        pages = session.pages(VOLUME_LIST, namespace=namespace, allow_stale=False)
        records = [each for page in pages for each in page.volumes]
        volumes = {each.name for each in records}
    except NotFound, InvalidInput, PermissionDenied:
        # the namespace may not exist yet
        records = []
        volumes = {
            each.source for group in (job.task_groups if job else ()) for each in group.volumes.values()
        }
    known = features(session)
    return Deployed(
        job,
        known.feature_level or _level_of_older_servers(session),
        is_hidden,
        frozenset(volumes),
        has_private_ports=known.has_private_ports,
        has_private_network=known.has_private_network,
        common_level=known.common_level,
        registered={
            each.copy_of or each.name: Registered(
                each.node_id, each.host_path, bool(each.copy_of), each.backup is not None
            )
            for each in sorted(records, key=lambda each: not each.copy_of)
            if not each.plugin_id
        },
        mounted_at={each.name: each.mounted_at for each in records if not each.copy_of},
        find_node=partial(node_with, session, namespace),
        is_vacant=partial(is_vacant, session, records),
        running_nodes=cache(partial(_running_nodes, session, namespace, name)),
        may_register=partial(_may_register, session, namespace),
    )


def _may_register(session: Session, namespace: str) -> bool:
    with suppress(PermissionDenied, Unavailable):
        answer = session.call(ACL_CHECK, operation="host-volume-register", namespace=namespace or "default")
        return all(verdict.allowed for verdict in answer.verdicts)
    return False


def _running_nodes(session: Session, namespace: str, name: str) -> frozenset[str]:
    """If it does not run, the node on which it must run, because the cluster has no other."""
    with suppress(NotFound, InvalidInput, PermissionDenied):
        pages = session.pages(ALLOC_LIST, job=name, namespace=namespace)
        if node_ids := {alloc.node_id for page in pages for alloc in page.allocations if not alloc.terminal}:
            return frozenset(node_ids)
    with suppress(PermissionDenied):
        nodes = session.call(NODE_LIST, per_page=2).nodes
        if len(nodes) == 1:
            return frozenset({nodes[0].id})
    return frozenset()


def require_admission(session: Session, job: Job, check_index: int | None = None) -> JobDiff | None:
    """Raises what the servers would refuse the job for. Call it before anything is created or changed for the job.

    Returns how it differs from the stored job, if there is one and the servers say so.
    """
    try:
        answer = session.call(
            JOB_PLAN, job=job, only_diff=True, namespace=job.namespace, timeout_s=_ADMISSION_S
        )
    except PermissionDenied as error:
        # a token may have register-job without plan-job
        if error.details.get("capability") == "plan-job":
            _require_valid(session, job)
            return None
        raise
    except InvalidInput as error:
        problems = error.details.get("problems", ())
        if len(problems) < 2:
            raise
        listed = "".join(f"\n  {problem}" for problem in problems)
        raise InvalidInput(f"the project is refused (each service is a group):{listed}") from None
    if conflict := index_conflict(job.id, check_index, answer.job_modify_index):
        raise conflict
    return answer.diff if answer.job_modify_index else None


def _require_valid(session: Session, job: Job) -> None:
    """Without read-job either, only the submission can tell. Raises: InvalidInput."""
    # unlike a plan, a validation refuses an upload that the build has yet to make
    if any(task.pinnable_image.startswith(UPLOAD_SCHEME) for task in job.tasks):
        return
    with suppress(PermissionDenied):
        answer = session.call(JOB_VALIDATE, job=job, namespace=job.namespace, timeout_s=_ADMISSION_S)
        if answer.validation_errors:
            raise InvalidInput(f"job {job.id!r} was refused: {'; '.join(answer.validation_errors)}")


def with_images_of(marked: Job, job: Job) -> Job:
    """The job with the pins and revisions that were given to another conversion of its file."""
    marked_tasks = {task.name: task for task in marked.tasks}

    def with_marks(group: TaskGroup, task: Task) -> Task:
        twin = marked_tasks[task.name]
        return replace(task, meta=twin.meta, image_pin=twin.image_pin, migration_basis=twin.migration_basis)

    return job.with_tasks(with_marks)


def has_new_images(job: Job, marked: Job, before: Job | None) -> bool:
    """Whether the pins and revisions of `marked` replace a container."""
    return any(
        task.meta != getattr(job.task(group.name, task.name), "meta", None)
        or (before is not None and changes_pin(before.task(group.name, task.name), task))
        for group in marked.task_groups
        for task in group.tasks
    )


def with_migration_basis(session: Session, job: Job, before: Job | None) -> Job:
    """Migrations run again after a stop, as Compose has it after `down`. In edition 3, also after a restore."""
    if before is None or not job.has_migrations:
        return job
    directories = _directories(session, job) if edition_of(job) >= RELEASES_EDITION else None

    def with_basis(group: TaskGroup, task: Task) -> Task:
        stored = before.task(group.name, task.name)
        basis = (stored and stored.migration_basis) or MigrationBasis()
        if before.stop:
            basis = replace(basis, stop_index=before.job_modify_index)
        if directories is not None:
            basis = replace(basis, directories=directories)
        return replace(task, migration_basis=basis) if group.once and basis != MigrationBasis() else task

    return job.with_tasks(with_basis)


def _directories(session: Session, job: Job) -> tuple[str, ...] | None:
    """None: the token may not list volumes."""
    names = {request.source for group in job.task_groups for request in group.volumes.values()}
    names |= {anonymous_name(job.id, group.name) for group in job.task_groups}
    try:
        volumes = [
            volume for page in session.pages(VOLUME_LIST, allow_stale=False) for volume in page.volumes
        ]
    except PermissionDenied:
        return None
    return tuple(sorted(volume.directory for volume in volumes if volume.name in names and volume.directory))


def _outline(session: Session, namespace: str, name: str) -> Job | None:
    """The job with nothing but its edition, for a token that may submit jobs and not read them."""
    task = Task(name="a", driver="docker", config={"image": "a"})
    group = TaskGroup(name="a", count=0, tasks=(task,), networks=(Network(mode="bridge"),))
    probe = Job(id=name, name=name, namespace=namespace or "default", node_pool="", task_groups=(group,))
    probe = replace(probe, enclosure=Enclosure(lowers_edition=True))
    found = session.call(JOB_PLAN, job=probe, only_diff=True, namespace=namespace)
    fields = found.diff.fields if found.diff is not None else ()
    meta = {META: next((each.old for each in fields if each.name == f"Meta[{META}]"), "1")}
    return Job(id=name, meta=meta) if found.job_modify_index else None


def _level_of_older_servers(session: Session) -> int:
    with suppress(PermissionDenied):
        return session.call(SERVER_MEMBERS).feature_level
    # a token without node:read. An older server would drop the keys that it does not know, such as segments
    try:
        with session.stream(ALLOC_PULL, id="") as stream:
            stream.recv(CALL_S)
    except (NotFound, InvalidInput, PermissionDenied) as error:
        if "unknown_method" in error.details:
            return PULL_SINCE - 1
    return PULL_SINCE


def pull_first(
    session: Session,
    job: Job,
    meanwhile: Callable[[], None] = lambda: None,
    built: Mapping[str, bool] = MappingProxyType({}),
) -> Job:
    """For a cluster that cannot pin yet: let the project's nodes get its next images. Raises: InvalidInput.

    Returns the job with a change in each task whose image is new under the same name, so that a deployment replaces it.
    `meanwhile` is called every second. `built`: images that have just changed, and whether they were pushed.
    """
    before, level, is_hidden, *_ = deployed(session, job.namespace, job.id)
    is_hidden = is_hidden or (before is not None and not before.task_groups)
    if is_hidden or (before is not None and level < PULL_SINCE):
        why = "this token may not read jobs" if is_hidden else "not all servers are upgraded"
        session.console.warn(f"images are pulled after the old containers have stopped, because {why}")
    if before is None or is_hidden or level < PULL_SINCE:
        return job
    pages = session.pages(ALLOC_LIST, job=job.id, namespace=job.namespace)
    running = [
        each
        for page in pages
        for each in page.allocations
        if each.client_status == ClientStatus.RUNNING and not each.terminal
    ]
    whole, pushed = canonicalize(job), [image for image, is_pushed in built.items() if is_pushed]
    kept = {group.name for group in whole.task_groups if not is_destructive(before, whole, group.name)}
    renewed = set(built)
    for group in (each for each in whole.task_groups if each.is_wanted):
        own = {each.node_id: each for each in running if each.task_group == group.name}
        for alloc in own.values() or (running[:1] if job.colocate else ()):
            for task in group.tasks:
                is_due = group.name not in kept or "pull_policy" in task.config
                if (
                    is_due
                    and _pull(session, alloc, task, meanwhile, pushed)
                    and _image(before, task) == task.config["image"]
                ):
                    renewed.add(task.config["image"])
    revision = {IMAGE_REVISION: str(before.job_modify_index)}

    def revised(group: TaskGroup, task: Task) -> Task:
        is_due = task.config["image"] in renewed or (before.stop and group.once)
        return replace(task, meta=task.meta | revision) if is_due else task

    return job.with_tasks(revised)


def _image(job: Job, like: Task) -> str:
    return next(
        (task.config.get("image", "") for group in job.task_groups if (task := group.task(like.name))), ""
    )


def _pull(
    session: Session, alloc: Allocation, task: Task, meanwhile: Callable[[], None], pushed: Collection[str]
) -> bool:
    image = task.config["image"]
    policy = (
        "always" if image in pushed or task.config.get("force_pull") else task.config.get("pull_policy", "")
    )
    wish = {"id": alloc.id, "namespace": alloc.namespace, "task": task.name, "image": image, "policy": policy}
    try:
        with (
            session.console.patience(clean(f"the image {image}")),
            session.stream(ALLOC_PULL, **wish) as stream,
        ):
            # the node limits the time of a pull
            found = None
            while found is None:
                meanwhile()
                with suppress(TimeoutError):
                    found = decode(stream.recv(1.0) or b"", Pulled)
    except (Unavailable, NotFound) as error:
        # an update must stay possible while the node is away
        session.console.warn(clean(f"the image {image} was not pulled ahead of the update: {error.message}"))
        return False
    if found.problem:
        raise InvalidInput(
            f'the job "{alloc.job_id}" was not updated, because the image of "{task.name}" is not available: '
            f"{found.problem}"
        )
    return found.is_new
