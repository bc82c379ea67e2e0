"""Names all the rights that a token lacks for a Compose project at once, before anything is built or created."""

from collections.abc import Callable, Collection, Iterator
from functools import cache, partial
from typing import NamedTuple

from daemon.api.acl import ACL_CHECK, CheckResponse
from daemon.cli.apply.volumes import HostVolume
from daemon.cli.compose.mount_data import asks_about_data
from daemon.cli.compose.provisions import needed
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean
from daemon.compose.plan import ProjectPlan
from daemon.jobspec.writer import literal
from daemon.model.errors import PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.security.capabilities import KIND_OF


class Right(NamedTuple):
    """`name`: of the volume or variable that the capability is about; "": it is about the job's namespace."""

    capability: str
    name: str = ""


_ALL_RIGHTS = Right("cluster:manage")


def ask_ahead(session: Session, job: Job) -> None:
    """Begin the first request of `require_rights`, in a block of `Session.reading`."""
    _ask(session, job.namespace, _ALL_RIGHTS)


def require_rights(session: Session, job: Job, plan: ProjectPlan, *, follows: bool = True) -> None:
    """`follows`: the command will follow the deployment.

    Raises: PermissionDenied, with the missing ones as the detail `capabilities`.
    """
    has = cache(partial(_has, session, job.namespace))
    try:
        if has(_ALL_RIGHTS):
            return
    except PermissionDenied, Unavailable:
        # the servers will not say, so each step reports its own refusal
        return
    purposes: dict[Right, str] = {}
    with session.reading():
        for right, purpose in _needed_rights(session, job, plan, has, follows=follows):
            purposes.setdefault(right, purpose)
            _ask(session, job.namespace, right)
        missing = [right for right in purposes if not has(right)]
    if not missing:
        return
    lines = [
        f'this token cannot run the project "{job.id}" in the namespace "{job.namespace}", because it lacks:',
        *(f"  {_in_words(right)}, to {purposes[right]}" for right in missing),
        "A policy with these rules grants all that this run needs (`encamp help teams`):",
        *(f"  {line}" for line in _policy(job.namespace, purposes)),
    ]
    raise PermissionDenied("\n".join(map(clean, lines)), capabilities=[right.capability for right in missing])


def _ask(session: Session, namespace: str, right: Right) -> Callable[[], CheckResponse]:
    return session.begin(ACL_CHECK, operation=right.capability, name=right.name, namespace=namespace)


def _has(session: Session, namespace: str, right: Right) -> bool:
    return all(verdict.allowed for verdict in _ask(session, namespace, right)().verdicts)


def _needed_rights(
    session: Session, job: Job, plan: ProjectPlan, has: Callable[[Right], bool], *, follows: bool
) -> Iterator[tuple[Right, str]]:
    """Each with its purpose. What exists unchanged needs no right to write it."""
    yield Right("register-job"), "submit the job"
    if follows:
        yield Right("read-job"), "follow its deployment"
    for group in job.task_groups:
        for request in group.volumes.values():
            yield Right(request.mount_capability, request.source), "mount it"
    if asks_about_data(session, job, plan):
        yield Right("host-volume-create"), "check that the update hides no data"
    for resource in needed(job, plan, is_pinned_later=True):
        if resource.spec is not None:
            yield from _volume_rights(session, resource, plan, has)


def _volume_rights(
    session: Session, volume: HostVolume, plan: ProjectPlan, has: Callable[[Right], bool]
) -> Iterator[tuple[Right, str]]:
    read = Right("host-volume-read")
    yield read, "find its volumes"
    name = volume.key.name
    if name == plan.place.volume:
        writes = {Right("host-volume-register"): "register its folder as a volume"}
    else:
        writes = {Right("host-volume-create"): "create its volumes"}
    if volume.upload:
        writes[Right("host-volume-import")] = "fill a volume with its files"
    if all(map(has, writes)):
        # granted rights appear in the suggested policy, too
        yield from writes.items()
        return
    is_written = bool(volume.compare(session).action) if has(read) else name not in plan.cluster.volumes
    if is_written:
        yield from writes.items()


def _in_words(right: Right) -> str:
    is_for_volume = KIND_OF[right.capability] == "host_volume"
    return f'{right.capability} for the volume "{right.name}"' if is_for_volume else right.capability


def _policy(namespace: str, rights: Collection[Right]) -> Iterator[str]:
    """It has the granted rights too: only the closest rule counts, so a new one may hide a pattern."""

    def words_by_name(kind: str) -> dict[str, str]:
        words: dict[str, list[str]] = {}
        for right in rights:
            if KIND_OF[right.capability] == kind:
                words.setdefault(right.name, []).append(right.capability)
        return {name: f"capabilities = {literal(listed)}" for name, listed in words.items()}

    yield f"namespace {literal(namespace)} {{"
    yield f"  {words_by_name('namespace')['']}"
    yield "}"
    for volume, words in words_by_name("host_volume").items():
        yield f"host_volume {literal(volume)} {{ {words} }}"
