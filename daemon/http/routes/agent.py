"""The agent itself, and its view of the cluster."""

from __future__ import annotations

from starlette.responses import JSONResponse, Response

from daemon.agent.metrics.exporter import text_of
from daemon.api.agent import AGENT_HEALTH, AGENT_METRICS, STATUS_LEADER
from daemon.http.exchange import Exchange
from daemon.http.route import route


@route(STATUS_LEADER)
async def leader(exchange: Exchange) -> str:
    """The RPC address of the leader."""
    return (await exchange.ask(STATUS_LEADER)).leader.removeprefix("tcp://")


@route(AGENT_HEALTH)
async def health(exchange: Exchange) -> Response:
    """Status 200 while the agent's roles work, else 500."""
    answer = await exchange.look_up(AGENT_HEALTH)
    found = {}
    if answer.server:
        found["server"] = {
            "ok": answer.has_leader,
            "message": "ok" if answer.has_leader else "No cluster leader",
        }
    if answer.client:
        found["client"] = {"ok": True, "message": "ok"}
    return JSONResponse(found, 200 if all(each["ok"] for each in found.values()) else 500)


@route(AGENT_METRICS)
async def metrics(exchange: Exchange) -> Response:
    """The agent's metrics, in the text format of Prometheus."""
    answer = await exchange.look_up(AGENT_METRICS)
    return Response(text_of(answer.figures), media_type="text/plain; version=0.0.4")
