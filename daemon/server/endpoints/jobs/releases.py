"""Job.Releases and Job.Lock, and what a submission adds to a job's history."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.history import ReleaseLock, ReleaseNote, ReleaseWish, VersionRecord
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.state.commands import JobLock
from daemon.state.state import State

_MESSAGE_CHARS_MAX = 300
_SUBJECT_CHARS_MAX = 100
_WISH_BYTES_MAX = 256 * 1024
#: all that the status of a version depends on.
_TOPICS = ("jobs", "deployments", "evals")


def note_of(state: State, job: Job, wish: ReleaseWish | None, user_name: str) -> ReleaseNote | None:
    """What the log entry records of a command's wish, and of its user. Raises: InvalidInput."""
    if wish is None:
        return ReleaseNote(user_name=user_name) if user_name else None
    if len(encode(wish)) > _WISH_BYTES_MAX:
        raise InvalidInput(
            "the project's path, git remote and names of build arguments are too long; shorten them"
        )
    return ReleaseNote(
        user_name=user_name,
        origin=wish.origin,
        sources=wish.sources,
        subject=wish.subject[:_SUBJECT_CHARS_MAX],
        commit_time_s=wish.commit_time_s,
        builds=wish.builds,
        seen_version=wish.seen_version,
        backup=_newest_snapshots(state, job) if wish.is_backed_up else {},
    )


def _newest_snapshots(state: State, job: Job) -> dict[str, str]:
    snapshots = {}
    for volume in state.volumes.all():
        is_own = volume.namespace == job.namespace and job.id in state.volumes.bound_jobs(volume)
        row = stored_repository(state, volume) if is_own else None
        if row is not None and row.listed:
            snapshots[volume.name] = row.listed[-1].id
    return snapshots


class ReleaseEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_RELEASES)
    @blocks_on(*_TOPICS)
    def releases(self, request: api.IdQuery, call: Call) -> api.JobReleasesResponse:
        """The record of each version, and the job's lock."""
        state, key = self._context.state, call.target.key
        kept = {job.version: job for job in state.job_versions(*key)}
        if not kept:
            raise NotFound(f'job "{call.target.id}" was purged', job_id=call.target.id)
        releases = state.releases(*key)
        under_way = releases.under_way
        deployments = sorted(state.deployments_by_job(*key), key=lambda row: row.create_index)
        ends = {row.job_version: row.status for row in deployments}

        def status_of(record: VersionRecord) -> api.VersionStatus:
            if record.version not in kept:
                return api.VersionStatus.EXPIRED
            if record is under_way:
                return api.VersionStatus.DEPLOYING
            if ends.get(record.version) is DeploymentStatus.FAILED:
                return api.VersionStatus.FAILED
            return api.VersionStatus.STABLE if kept[record.version].stable else api.VersionStatus.UNPROVEN

        def listed(record: VersionRecord) -> api.ListedVersion:
            # with a digest, a reader could check a guess of a secret argument
            shown = record if call.rights.has("register-job", key[0]) else replace(record, builds={})
            return api.ListedVersion(record=shown, status=status_of(record))

        return api.JobReleasesResponse(
            index=max(map(state.table_index, _TOPICS)),
            versions=tuple(map(listed, releases.records)),
            lock=releases.history.lock,
        )

    @handles(api.JOB_LOCK)
    async def lock(self, request: api.JobLockRequest, call: Call) -> api.Empty:
        """Lock a job, or unlock it. A second lock replaces the first."""
        job: Job = call.target
        if job.parent_id:
            raise InvalidInput(f'job "{job.id}" is a launch, and has no releases; name "{job.parent_id}"')
        now_ns = self._context.clock.now_ns()
        lock = None
        if not request.unlock:
            message = request.message.strip()
            if not 0 < len(message) <= _MESSAGE_CHARS_MAX or not message.isprintable():
                raise InvalidInput(
                    f"a lock needs a message: one line of up to {_MESSAGE_CHARS_MAX} characters"
                )
            user = self._context.name_of(call) or self._context.who(call)
            lock = ReleaseLock(user=user, message=message, time_ns=now_ns)
        return await self._commit(JobLock(time_ns=now_ns, namespace=job.namespace, job_id=job.id, lock=lock))
