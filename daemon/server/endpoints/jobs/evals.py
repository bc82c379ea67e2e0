"""Eval.*: read evaluations, with the explanation of what could not be placed."""

from contextlib import suppress

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import NotLeader
from daemon.model.scheduling.evaluation import Evaluation
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, find, listed, namespace_of, page_by_age
lazy from daemon.server.why.job import explanations


class EvalEndpoints(Endpoints):
    """Handlers of Eval.*."""

    @handles(api.EVAL_LIST)
    async def list(self, request: api.EvalListRequest, call: Call) -> api.EvalListResponse:
        """Evaluations, newest first."""
        state = self._context.state
        check_namespace(state, request, call)

        def read() -> api.EvalListResponse:
            namespace = namespace_of(request.namespace)
            is_listed = listed(request, call)
            if request.job and namespace != "*":
                found = list(state.evals_by_job(namespace, request.job))
            else:
                found = [e for e in state.evals() if is_listed(e.namespace)]
            wanted = [e for e in found if self._matches(e, request)]
            taken, token = page_by_age(wanted, request, oldest_first=request.oldest_first)
            return api.EvalListResponse(
                index=state.table_index("evals"),
                evaluations=tuple(map(self._with_pool, taken)),
                next_token=token,
            )

        return await blocking(self._context, request, read, "evals")

    def _with_pool(self, evaluation: Evaluation) -> Evaluation:
        if not evaluation.failed_tg_allocs:
            return evaluation
        job = self._context.state.job(evaluation.namespace, evaluation.job_id)
        pool = job.node_pool if job is not None else ""
        failed = {
            name: replace(metric, node_pool=pool) for name, metric in evaluation.failed_tg_allocs.items()
        }
        return replace(evaluation, failed_tg_allocs=failed)

    @staticmethod
    def _matches(evaluation: Evaluation, request: api.EvalListRequest) -> bool:
        return (
            (not request.job or evaluation.job_id == request.job)
            and (not request.status or evaluation.status == request.status)
            and evaluation.id.startswith(request.prefix)
        )

    @handles(api.EVAL_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.EvalResponse:
        """One evaluation, those related to it, and why its groups were not placed."""
        state = self._context.state
        id_ = call.target.id

        def read() -> api.EvalResponse:
            evaluation = find(state, "evaluation", id_)
            with suppress(NotLeader):
                evaluation = self._leader().evaluation.with_current_reasons(evaluation)
            links = (evaluation.previous_eval, evaluation.next_eval, evaluation.blocked_eval)
            linked = (state.eval(link) for link in links if link)
            related = [other for other in linked if other is not None]
            job = state.job(evaluation.namespace, evaluation.job_id)
            return api.EvalResponse(
                index=evaluation.modify_index,
                evaluation=evaluation,
                explanations=explanations(state, evaluation),
                related=tuple(related),
                node_pool=job.node_pool if job is not None else "",
            )

        return await blocking(self._context, request, read, ("evals", id_))
