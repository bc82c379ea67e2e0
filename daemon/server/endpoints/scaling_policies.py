"""Scaling.*: the scaling policies of jobs."""

from __future__ import annotations

from collections.abc import Iterable

from daemon.api import catalog as api
from daemon.model.errors import NotFound
from daemon.model.job import Job
from daemon.model.scaling_policy import JobPolicy, policies_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, listed, page


class ScalingPolicyEndpoints(Endpoints):
    """Handlers of Scaling.*."""

    @handles(api.SCALING_POLICY_LIST)
    async def list(self, request: api.ScalingPolicyListRequest, call: Call) -> api.ScalingPolicyListResponse:
        """The policies of a namespace, or of all of them (`*`)."""
        state, is_listed = self._context.state, listed(request, call)

        def read() -> api.ScalingPolicyListResponse:
            jobs = (job for job in state.jobs() if request.job in ("", job.id) and is_listed(job.namespace))
            found = [
                each
                for job in jobs
                for each in policies_of(job)
                if each.type.startswith(request.type) and each.id.startswith(request.prefix)
            ]
            taken, token = page(sorted(found, key=lambda each: each.id), lambda each: each.id, request)
            index = max(state.table_index("jobs"), 1)
            return api.ScalingPolicyListResponse(index=index, policies=tuple(taken), next_token=token)

        return await blocking(self._context, request, read, "jobs")

    @handles(api.SCALING_POLICY_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.ScalingPolicyResponse:
        """One policy. Raises: NotFound."""
        state, is_listed = self._context.state, listed(request, call)
        first = _find((job for job in state.jobs() if is_listed(job.namespace)), request.id)
        key = first.namespace, first.target["Job"]

        def read() -> api.ScalingPolicyResponse:
            job = state.job(*key)
            policy = _find([job] if job is not None and is_listed(job.namespace) else [], request.id)
            return api.ScalingPolicyResponse(index=policy.modify_index, policy=policy)

        return await blocking(self._context, request, read, ("jobs", key))


def _find(jobs: Iterable[Job], id_: str) -> JobPolicy:
    found = next((each for job in jobs for each in policies_of(job) if each.id == id_), None)
    if found is None:
        raise NotFound(f"scaling policy not found: no `scaling` block of a job has the id {id_[:64]!r}")
    return found
