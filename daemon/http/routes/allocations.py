"""Allocations and evaluations as the servers know them, and the running tasks of an allocation."""

from typing import Any
from uuid import UUID

from daemon.api.allocs import (
    ALLOC_CHECKS,
    ALLOC_GET,
    ALLOC_LIST,
    ALLOC_RESTART,
    ALLOC_SIGNAL,
    ALLOC_STATS,
    ALLOC_STOP,
    EVAL_GET,
    EVAL_LIST,
    CheckResult,
)
from daemon.api.deployments import DEPLOYMENT_ALLOCS
from daemon.http.encoded import EncodedCache
from daemon.http.errors import UNKNOWN_ALLOCATION, HttpError
from daemon.http.exchange import Exchange
from daemon.http.listing import in_turns, listed
from daemon.http.route import route, serve
from daemon.model.alloc import Allocation
from daemon.model.errors import NotFound
from daemon.model.scheduling.evaluation import Evaluation
from daemon.nomad_json.allocs import alloc_json, alloc_stub, eval_stub
from daemon.nomad_json.tasks import usage_json
from daemon.nomad_json.write import to_nomad

_ALLOCS = EncodedCache(alloc_json)


@route(ALLOC_LIST)
async def allocations(exchange: Exchange) -> list[dict[str, Any]]:
    """The allocations; `resources=true` adds their resources, and `task_states=false` leaves out their tasks."""
    resources, states = exchange.flag("resources"), exchange.flag("task_states", default=True)
    found = await listed(exchange, ALLOC_LIST, "allocations")
    return await in_turns(found, lambda each: alloc_stub(each, resources=resources, task_states=states))


@route(ALLOC_LIST, "GET /v1/job/{job}/allocations")
@route(ALLOC_LIST, "GET /v1/evaluation/{eval}/allocations")
@route(DEPLOYMENT_ALLOCS)
async def allocations_of(exchange: Exchange) -> list[dict[str, Any]]:
    """The allocations of one job, evaluation or deployment."""
    # the id of an evaluation is enough to find it, in any namespace
    scope = {"namespace": "*"} if "eval" in exchange.path else {}
    try:
        found: list[Allocation] = await _all(exchange, "allocations", **scope)
    except NotFound as error:
        if "reason" in error.details:
            raise
        # an empty list blocks and has an index like any other
        await exchange.ask(ALLOC_LIST, job="", eval="", per_page=1, next_token="", prefix=str(UUID(int=0)))
        return []
    return await in_turns(found, alloc_stub)


async def _all(exchange: Exchange, field: str, **fields: Any) -> list[Any]:
    """All pages of the route's list, newest first."""
    operation, fields = exchange.operation, fields | exchange.path
    answer = await exchange.ask(operation, **fields, per_page=0, next_token="", prefix="")
    exchange.headers.pop("X-Nomad-NextToken", None)
    found = list(getattr(answer, field))
    while answer.next_token:
        answer = await exchange.look_up(operation, **fields, next_token=answer.next_token)
        found += getattr(answer, field)
    return found


@route(ALLOC_GET, missing="alloc not found")
async def allocation(exchange: Exchange) -> Any:
    """One allocation, with its job."""
    answer = await exchange.ask(ALLOC_GET, **exchange.given())
    return _ALLOCS.json(answer.allocation.id, answer.allocation, answer.job)


serve(
    ALLOC_STOP,
    summary="Stop an allocation; the scheduler replaces it. With `reschedule`, a batch job needs an attempt for that.",
    missing="allocation not found",
)


@route(EVAL_LIST)
async def evaluations(exchange: Exchange) -> list[Evaluation]:
    """The evaluations; `job` and `status` select some."""
    given = {name: value for name, value in exchange.given().items() if value}
    if given and exchange.query.get("filter"):
        raise HttpError(400, "Filter expression cannot be used with other filter parameters")
    return await listed(exchange, EVAL_LIST, "evaluations", **given)


@route(EVAL_LIST, "GET /v1/evaluations/count")
async def count(exchange: Exchange) -> dict[str, Any]:
    """The number of evaluations that fit the `filter`."""
    matching = await listed(exchange, EVAL_LIST, "evaluations")
    return {"Count": len(matching), **exchange.query_meta()}


@route(EVAL_LIST, "GET /v1/job/{job}/evaluations")
async def evaluations_of(exchange: Exchange) -> list[Evaluation]:
    """The evaluations of a job, newest first."""
    return await _all(exchange, "evaluations")


@route(None, "DELETE /v1/evaluations")
async def delete_evaluations(_: Exchange) -> None:
    """Not supported: status 501."""
    raise HttpError(
        501, "encamp cancels redundant evaluations by itself; PUT /v1/system/gc removes finished ones"
    )


@route(EVAL_GET, missing="eval not found")
async def evaluation(exchange: Exchange) -> dict[str, Any]:
    """One evaluation; `related=true` adds those before and after it."""
    answer = await exchange.ask(EVAL_GET, **exchange.given())
    found: dict[str, Any] = to_nomad(answer.evaluation)
    for metric in found.get("FailedTGAllocs", {}).values():
        metric["NodePool"] = answer.node_pool
    return (
        found | {"RelatedEvals": list(map(eval_stub, answer.related))} if exchange.flag("related") else found
    )


@route(ALLOC_STATS, missing=UNKNOWN_ALLOCATION)
async def stats(exchange: Exchange) -> dict[str, Any]:
    """The resource usage of the running tasks of an allocation, or of one `task`."""
    tasks, only = (await exchange.look_up(ALLOC_STATS, **exchange.path)).tasks, exchange.query.get("task")
    return usage_json({name: used for name, used in tasks.items() if not only or name == only})


@route(ALLOC_CHECKS, missing=UNKNOWN_ALLOCATION)
@route(ALLOC_CHECKS, "GET /v1/allocation/{id}/checks", missing=UNKNOWN_ALLOCATION)
async def checks(exchange: Exchange) -> dict[str, CheckResult] | None:
    """The latest results of the checks of an allocation, by their ids."""
    return (await exchange.look_up(ALLOC_CHECKS, **exchange.path)).checks or None


@route(ALLOC_RESTART, missing=UNKNOWN_ALLOCATION)
async def restart(exchange: Exchange) -> dict[str, int]:
    """Restart the running tasks of an allocation, the one in `TaskName`, or with `AllTasks` also those that have
    ended."""
    fields = exchange.given("TaskName")
    fields["task"] = exchange.member("TaskName", str) or fields.get("task", "")
    await exchange.ask(ALLOC_RESTART, **fields)
    return {"Index": 0}


@route(ALLOC_SIGNAL, missing=UNKNOWN_ALLOCATION)
async def signal(exchange: Exchange) -> dict[str, int]:
    """Send a `Signal` to one `Task` of an allocation, or to all of them."""
    exchange.require_body()
    await exchange.ask(ALLOC_SIGNAL, **{name: value for name, value in exchange.given().items() if value})
    return {"Index": 0}
