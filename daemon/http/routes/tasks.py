"""The running tasks of an allocation: their resource usage and checks, restarts and signals."""

from __future__ import annotations

from typing import Any

from daemon.api.allocs import ALLOC_CHECKS, ALLOC_RESTART, ALLOC_SIGNAL, ALLOC_STATS, CheckResult
from daemon.http.errors import UNKNOWN_ALLOCATION
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.nomad_json.tasks import usage_json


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
