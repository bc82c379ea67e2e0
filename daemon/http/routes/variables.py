"""Variables and their locks."""

import uuid
from typing import Any

from msgspec.structs import replace
from starlette.responses import PlainTextResponse, Response

from daemon.api import catalog as api
from daemon.http.bodies import json_response
from daemon.http.errors import HttpError, one_line
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.security.variable import DELAY_NS, TTL_NS, Variable, VariableLock, VariableStub, with_items
from daemon.nomad_json.read import from_nomad, member

_MISSING = "variable not found"
_LOCK_FLAGS = ("lock-acquire", "lock-release", "lock-renew")

serve(api.VARIABLE_LIST, summary="Variables without their items.", answer="variables")


@route(api.VARIABLE_GET)
async def get(exchange: Exchange) -> Variable | Response:
    """One variable with its items. The id of its lock is never shown."""
    answer = await exchange.ask(api.VARIABLE_GET, path=exchange.path["path"])
    if answer.variable is None:
        # not an HttpError: programs wait for a variable to appear with the index of this answer
        return PlainTextResponse(_MISSING, 404)
    return answer.variable


def _sent(exchange: Exchange) -> Variable:
    """The variable in the body, at the path of the request. Raises: HttpError, InvalidInput."""
    flags = [each for each in ("cas", *_LOCK_FLAGS) if each in exchange.query]
    if len(flags) > 1:
        raise HttpError(400, f"{' and '.join(flags)} cannot be used together")
    body = {} if exchange.route.method == "DELETE" and exchange.body is None else exchange.require_body()
    sent = from_nomad({"Path": "", "Namespace": ""} | body, Variable, exchange.warnings)
    namespace = member(body, "Namespace") or exchange.query.get("namespace") or "default"
    return replace(sent, path=exchange.path["path"].strip("/"), namespace=namespace)


def _at(sent: Variable) -> dict[str, Any]:
    return {"namespace": sent.namespace, "path": sent.path}


def _lock_id(sent: Variable) -> str:
    return sent.lock.id if sent.lock is not None else ""


def _check_index(exchange: Exchange) -> int:
    return exchange.number("cas") if exchange.query.get("cas") else -1


def _written(sent: Variable, answer: api.VariableWriteResponse, lock_id: str) -> VariableStub:
    """The variable for its writer, who alone learns the id of its lock."""
    stub = answer.variable or VariableStub(**_at(sent), modify_index=answer.index)
    return replace(stub, lock=replace(stub.lock, id=lock_id) if stub.lock and lock_id else None)


async def _conflict(exchange: Exchange, sent: Variable, error: Conflict | NotFound) -> Response:
    """Status 409 with the variable as it is now, as far as the caller may read it."""
    try:
        found = (await exchange.look_up(api.VARIABLE_GET, **_at(sent), allow_stale=False)).variable
    except PermissionDenied:
        found = None
    shown = found or VariableStub(**_at(sent), modify_index=error.details.get("index", 0))
    response = json_response(exchange, shown, 409)
    response.headers["X-Encamp-Reason"] = one_line(error.message)
    return response


@route(api.VARIABLE_PUT)
async def put(exchange: Exchange) -> Variable | Response:
    """Write a variable; with `cas`, only if it has this index. Without `Jobs`, the jobs that may read it stay."""
    sent = _sent(exchange)
    try:
        answer = await exchange.ask(
            api.VARIABLE_PUT,
            **_at(sent),
            items=sent.items,
            jobs=sent.jobs,
            keeps_jobs=member(exchange.body, "Jobs") is None,
            check_index=_check_index(exchange),
            lock_id=_lock_id(sent),
        )
    except Conflict as error:
        return await _conflict(exchange, sent, error)
    return with_items(_written(sent, answer, _lock_id(sent)), sent.items)


@route(api.VARIABLE_DELETE)
async def delete(exchange: Exchange) -> Response:
    """Remove a variable; with `cas`, only if it has this index."""
    sent = _sent(exchange)
    try:
        await exchange.ask(
            api.VARIABLE_DELETE, **_at(sent), check_index=_check_index(exchange), lock_id=_lock_id(sent)
        )
    except Conflict as error:
        return await _conflict(exchange, sent, error)
    return Response(status_code=204)


@route(api.VARIABLE_ACQUIRE)
async def acquire(exchange: Exchange) -> Variable | Response:
    """Lock a variable, and write its `Items` if there are any. The response has the id of the lock."""
    sent = _sent(exchange)
    asked = sent.lock or VariableLock()
    lock = VariableLock(
        id=asked.id or str(uuid.uuid4()),
        ttl_ns=asked.ttl_ns or TTL_NS,
        lock_delay_ns=asked.lock_delay_ns or DELAY_NS,
    )
    try:
        answer = await exchange.ask(api.VARIABLE_ACQUIRE, **_at(sent), lock=lock, items=sent.items)
    except Conflict as error:
        return await _conflict(exchange, sent, error)
    return with_items(replace(_written(sent, answer, ""), lock=lock), sent.items)


@route(api.VARIABLE_RENEW)
async def renew(exchange: Exchange) -> VariableStub | Response:
    """Keep the lock with `Lock.ID` for another TTL."""
    sent = _sent(exchange)
    try:
        answer = await exchange.ask(api.VARIABLE_RENEW, **_at(sent), lock_id=_lock_id(sent))
    except (Conflict, NotFound) as error:
        return await _conflict(exchange, sent, error)
    return _written(sent, answer, _lock_id(sent))


@route(api.VARIABLE_RELEASE)
async def release(exchange: Exchange) -> VariableStub | Response:
    """Release the lock with `Lock.ID`. The items stay."""
    sent = _sent(exchange)
    if sent.items:
        raise HttpError(400, "the release of a lock takes no Items; write them first")
    try:
        answer = await exchange.ask(api.VARIABLE_RELEASE, **_at(sent), lock_id=_lock_id(sent))
    except NotFound as error:
        return await _conflict(exchange, sent, error)
    return _written(sent, answer, "")
