"""Takes the steps of `job restart` while the leader is older than 0.5, and so lacks the operation Job.Restart.

Like the command of those versions, it waits only until the tasks run again.
"""

from msgspec.structs import replace

from daemon.api.allocs import ALLOC_LIST, ALLOC_RESTART, ALLOC_STOP
from daemon.api.restarts import JobRestartRequest, JobRestartResponse
from daemon.cli.following.follow import Follower
from daemon.cli.session import Session
from daemon.model.alloc import Allocation
from daemon.model.disruption import Grant
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.restart import has_restarted, read_batch_size, to_restart


class LegacyRestart:
    """`step` behaves like a call of Job.Restart."""

    def __init__(self, session: Session, request: JobRestartRequest) -> None:
        self._session = session
        self._follower = Follower(session, request.namespace)
        pages = session.pages(ALLOC_LIST, job=request.job_id, namespace=request.namespace)
        allocs = (alloc for page in pages for alloc in page.allocations)
        self._remaining = to_restart(request.job_id, allocs, request.group)
        self._total = len(self._remaining)
        self._batch: list[Allocation] = []

    def step(self, request: JobRestartRequest) -> JobRestartResponse:
        if request.skip_batch:
            self._batch = []
            answer = JobRestartResponse()
        elif self._batch:
            answer = self._poll(request)
        else:
            answer = self._begin(request)
        return replace(
            answer,
            cursor="legacy" if self._batch or self._remaining else "",
            total=self._total,
            remaining=len(self._remaining),
            pending=tuple(alloc.id for alloc in self._batch),
        )

    def _begin(self, request: JobRestartRequest) -> JobRestartResponse:
        size = read_batch_size(request.batch_size, self._total)
        batch = self._remaining[:size]
        del self._remaining[:size]
        begun = tuple(alloc.id for alloc in batch)
        try:
            for alloc in batch:
                if request.reschedule:
                    self._session.call(ALLOC_STOP, id=alloc.id, namespace=alloc.namespace)
                else:
                    self._session.call(
                        ALLOC_RESTART,
                        id=alloc.id,
                        namespace=alloc.namespace,
                        task=request.task,
                        all_tasks=request.all_tasks,
                    )
        except EncampError as error:
            return JobRestartResponse(begun=begun, failure=error.message)
        self._batch = batch
        return JobRestartResponse(begun=begun)

    def _poll(self, request: JobRestartRequest) -> JobRestartResponse:
        allocs = self._follower.changed(ALLOC_LIST, job=request.job_id).allocations
        running = [alloc for alloc in allocs if alloc.client_status == ClientStatus.RUNNING]
        successors = {
            alloc.previous_allocation if request.reschedule else alloc.id: alloc for alloc in running
        }
        finished = []
        for before in list(self._batch):
            after = successors.get(before.id)
            grant = Grant.of(before, before.modify_time_ns)
            if after is not None and (request.reschedule or has_restarted(after, grant, request.task)):
                self._batch.remove(before)
                finished.append(after.id)
        return JobRestartResponse(finished=tuple(finished))
