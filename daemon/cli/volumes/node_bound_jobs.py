"""A job that names its node cannot follow its data to another one, so a forced restore offers to change that name."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from msgspec.structs import replace

from daemon.api.jobs import JOB_GET, JOB_REGISTER
from daemon.api.volumes import VOLUME_GET, VolumeSummary
from daemon.cli.connection.session import Session
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.policies import Constraint

_NODE_NAME = "${node.unique.name}"


def with_node(job: Job, old: str, new: str) -> Job:
    def renamed(constraints: Sequence[Constraint]) -> tuple[Constraint, ...]:
        return tuple(
            replace(constraint, r_target=new) if _names(constraint, old) else constraint
            for constraint in constraints
        )

    groups = tuple(replace(group, constraints=renamed(group.constraints)) for group in job.task_groups)
    return replace(job, constraints=renamed(job.constraints), task_groups=groups)


def _names(constraint: Constraint, node_name: str) -> bool:
    is_equality = constraint.operand in ("=", "==", "is")
    return is_equality and (constraint.l_target, constraint.r_target) == (_NODE_NAME, node_name)


@contextmanager
def following_their_data(
    session: Session, lost: VolumeSummary, job_ids: Collection[str], wanted: str, *, yes: bool
) -> Iterator[str]:
    """Yields the node to restore on; "": any. If the block fails, the jobs name their old node again."""
    jobs = _pinned(session, lost, job_ids)
    if not jobs:
        yield wanted
        return
    node_name = _destination(session, lost, jobs[0], wanted)
    if node_name == lost.node_name:
        yield wanted
        return
    steps = (f'change the node of job "{job.id}" from {lost.node_name} to {node_name}' for job in jobs)
    confirm_plan(session.console, "The restore", steps, yes=yes, dry_run=False)
    for job in jobs:
        _register(session, with_node(job, lost.node_name, node_name))
    try:
        yield node_name
    except EncampError:
        if _is_still_lost(session, lost):
            for job in jobs:
                _register(session, job)
        raise
    for job in jobs:
        session.console.warn(
            clean(f'write {node_name} instead of {lost.node_name} in the file of job "{job.id}" too')
        )


def _pinned(session: Session, lost: VolumeSummary, job_ids: Collection[str]) -> list[Job]:
    pinned = []
    for job_id in sorted(job_ids) if lost.is_lost and lost.node_name else ():
        try:
            job = session.call(JOB_GET, id=job_id, namespace=lost.volume.namespace).job
        except NotFound, PermissionDenied:
            continue
        if with_node(job, lost.node_name, "") != job:
            pinned.append(job)
    return pinned


def _destination(session: Session, lost: VolumeSummary, job: Job, wanted: str) -> str:
    """The name of the chosen node, of a new one with the old name, or of the only one. Raises: InvalidInput."""
    running = session.ready_nodes()
    if wanted:
        running = [node for node in running if node.name == wanted or node.id.startswith(wanted)]
    names = sorted({node.name for node in running})
    for preferred in (wanted, lost.node_name):
        if preferred in names:
            return preferred
    if len(names) != 1:
        raise InvalidInput(
            f'job "{job.id}" names the lost node {lost.node_name}; choose a running one with -node '
            f"({', '.join(names[:10]) or 'there is no such node'})"
        )
    return names[0]


def _register(session: Session, job: Job) -> None:
    session.call(JOB_REGISTER, job=job, namespace=job.namespace)


def _is_still_lost(session: Session, lost: VolumeSummary) -> bool:
    """False if only the start of the tasks has failed, or the restore still runs."""
    volume = session.call(VOLUME_GET, id=lost.volume.id, namespace=lost.volume.namespace).volume
    return volume.node_id == lost.volume.node_id and not volume.step
