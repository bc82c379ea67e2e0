"""Job.Failures: the failure history of a job."""

from daemon.api import catalog as api
from daemon.health.job_health import failures_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import find_job, namespace_of


class FailureEndpoints(Endpoints):
    """The handler of Job.Failures."""

    @handles(api.JOB_FAILURES)
    @blocks_on("failures")
    def failures(self, request: api.IdQuery, call: Call) -> api.FailuresResponse:
        """The failures of the last seven days, of a job and its launches."""
        state = self._context.state
        namespace = namespace_of(request.namespace)
        job_id = request.id
        # the failures of a launch are stored with its parent
        while (namespace, job_id) not in state.table("failures"):
            parent_id = find_job(state, namespace, job_id).parent_id
            if state.job(namespace, parent_id) is None:
                break
            job_id = parent_id
        quotes = call.rights.has("read-logs", namespace)
        return api.FailuresResponse(
            index=max(1, state.table_index("failures")),
            job_id=job_id,
            failures=failures_of(state, (namespace, job_id), self._context.clock.now_ns(), quotes=quotes),
            output_hidden=not quotes,
        )
