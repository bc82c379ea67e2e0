"""Nomad's routes for features that encamp lacks. Lists are empty, as in a Nomad that does not use the feature."""

from starlette.responses import Response

from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve

_CSI = "use the tools of the storage for snapshots, and to list its volumes"
_ENTERPRISE = "Nomad Enterprise only endpoint"
#: what to use instead -> routes.
_NOT_IMPLEMENTED = {
    _CSI: "GET volumes/external, GET volumes/snapshot, PUT volumes/snapshot, DELETE volumes/snapshot",
    f"{_ENTERPRISE}: encamp has no Sentinel; the capabilities of a namespace limit its jobs": """GET sentinel/policies,
        GET sentinel/policy/{name}, PUT sentinel/policy/{name}, DELETE sentinel/policy/{name}""",
    f"{_ENTERPRISE}: encamp has its own recommendations at /v1/job/ID/recommend": """GET recommendations,
        PUT recommendations/apply, PUT recommendation, GET recommendation/{id}, DELETE recommendation/{id}""",
    f"{_ENTERPRISE}: encamp needs no license": "PUT operator/license, PUT operator/utilization",
    "nodes of encamp have keys instead of identity tokens; /v1/operator/keys lists them": """GET client/identity,
        PUT client/identity/renew""",
    "change the agent's configuration, and send SIGHUP to the agent": "PUT agent/reload, PUT agent/servers",
    "set num_schedulers in the server's configuration; /v1/agent/self has the statistics of the workers": """
        GET agent/schedulers, PUT agent/schedulers/config""",
    "encamp is not a Go program; `encamp operator debug` collects its stacks, logs and metrics": """GET agent/host,
        GET agent/pprof/{name}""",
}


def _refuse(routes: str, status: int, text: str, summary: str) -> None:
    async def refuse(exchange: Exchange) -> None:
        raise HttpError(status, text)

    for each in routes.split(","):
        method, path = each.split()
        serve(None, f"{method} /v1/{path}", summary, handler=refuse)


for _advice, _routes in _NOT_IMPLEMENTED.items():
    _refuse(_routes, 501, _advice, f"Not implemented (501): {_advice.removeprefix(f'{_ENTERPRISE}: ')}.")


@route(None, "GET /v1/operator/license")
async def licence(exchange: Exchange) -> Response:
    """Status 204: encamp needs no license."""
    return Response(status_code=204)


@route(None, "PUT /v1/system/reconcile/summaries")
async def reconcile(exchange: Exchange) -> Response:
    """Does nothing: the summaries of jobs change in the same log entry as their allocations."""
    return Response()
