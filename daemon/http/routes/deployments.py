"""Deployments."""

from daemon.api import deployments as api
from daemon.api.rollouts import DEPLOYMENT_UNBLOCK
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.errors import Conflict

_MISSING = "deployment not found"

serve(api.DEPLOYMENT_LIST, summary="The deployments.", answer="deployments")
serve(api.DEPLOYMENT_GET, summary="One deployment.", answer="deployment", missing=_MISSING)
serve(api.JOB_LATEST_DEPLOYMENT, summary="The newest deployment of a job, or `null`.", answer="deployment")


@route(api.JOB_DEPLOYMENTS)
async def of_job(exchange: Exchange) -> object:
    """The deployments of a job, newest first."""
    return (await exchange.ask(api.JOB_DEPLOYMENTS, **exchange.given())).deployments


@route(api.DEPLOYMENT_PROMOTE, missing=_MISSING)
async def promote(exchange: Exchange) -> object:
    """Promote the canaries of `All` groups, or of some `Groups`."""
    return await _change(exchange, "promote")


@route(api.DEPLOYMENT_PAUSE, missing=_MISSING)
async def pause(exchange: Exchange) -> object:
    """Pause a deployment, or resume it with `Pause` false."""
    return await _change(exchange, "pause" if exchange.member("Pause", bool) else "resume", pause=False)


@route(api.DEPLOYMENT_FAIL, missing=_MISSING)
async def fail(exchange: Exchange) -> object:
    """End a deployment as failed; with `auto_revert`, the job returns to its last stable version."""
    return await _change(exchange, "fail")


@route(api.DEPLOYMENT_HEALTH, missing=_MISSING)
async def set_health(exchange: Exchange) -> object:
    """Set the health of a deployment's allocations."""
    return await _change(exchange, "set health of allocations for a")


@route(DEPLOYMENT_UNBLOCK, missing=_MISSING)
async def unblock(exchange: Exchange) -> object:
    """End the blocked deployment of a multiregion job as successful, in all its regions."""
    return await _change(exchange, "unblock")


async def _change(exchange: Exchange, verb: str, **defaults: object) -> object:
    if exchange.member("DeploymentID", str) not in (None, exchange.path["deployment_id"]):
        raise HttpError(400, "Deployment ID does not match")
    try:
        return await exchange.ask(exchange.operation, **defaults | exchange.given())
    except Conflict as error:
        if error.details.get("has_ended"):
            raise HttpError(500, f"can't {verb} terminal deployment", error.message) from error
        raise
