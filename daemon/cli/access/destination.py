"""The group or the allocation that a forward or a copy goes to, and its instances at this moment."""

from typing import NamedTuple

from daemon.api.task_access import ALLOC_INSTANCES, RunningInstance
from daemon.cli.connection.session import Session
from daemon.cli.lookup import resolve, targets
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied

#: a server that is silent for so long is probably lost, and another one is asked.
_ASK_S = 5.0


class Destination(NamedTuple):
    namespace: str
    job_id: str = ""
    group: str = ""
    alloc_id: str = ""

    def __str__(self) -> str:
        if self.alloc_id:
            return f"allocation {self.alloc_id[:8]}"
        return f"{self.job_id}/{self.group}" if self.group else self.job_id

    def instances(self, session: Session) -> tuple[RunningInstance, ...]:
        """The available ones come first. Raises: NotFound if there will be none again; EncampError."""
        return session.call(ALLOC_INSTANCES, timeout_s=_ASK_S, **self._asdict()).instances


def find(session: Session, typed: str) -> Destination:
    """Raises: NotFound, InvalidInput, PermissionDenied."""
    try:
        target = targets.find_with_allocations(session, typed)
    except PermissionDenied:
        return _find_without_reading(*resolve.in_namespace(session, typed))
    if isinstance(target, targets.Target):
        return Destination(target.job.namespace, target.job.id, target.one_group().name)
    return Destination(target.namespace, alloc_id=target.id)


def _find_without_reading(session: Session, typed: str) -> Destination:
    """For a token that may only forward. It must name a job in full."""
    session, typed = resolve.in_namespace(session, typed)
    job_id, _, group = typed.rpartition("/")
    whole_job = Destination(session.namespace, typed)
    other = Destination(session.namespace, job_id, group)
    if not job_id:
        other = Destination(session.namespace, alloc_id=typed)
    try:
        own = {instance.alloc_id for instance in whole_job.instances(session)}
    except NotFound as no_job:
        try:
            instances = other.instances(session)
        except NotFound:
            if job_id:
                raise
            raise no_job from None
        return other if job_id else other._replace(alloc_id=instances[0].alloc_id)
    if not job_id and (stranger := _alloc_id(session, other)) and stranger not in own:
        raise InvalidInput(
            f'"{typed}" is a job, and also the prefix of an allocation; write {typed}/GROUP for the job, or '
            f"{stranger[:8]} for the allocation"
        )
    return whole_job


def _alloc_id(session: Session, prefix: Destination) -> str:
    try:
        return prefix.instances(session)[0].alloc_id
    except NotFound, InvalidInput:
        return ""
