"""CSI volumes and plugins. The list of volumes is in volumes.py, because it shares its route with host volumes."""

import asyncio
from contextlib import suppress
from typing import Any

from msgspec.structs import replace
from starlette.responses import Response

from daemon.api import catalog as api
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.storage.volume import DELETING, PENDING, READY
from daemon.nomad_json.csi import plugin_json, plugin_stub, volume_json, wanted_volume
from daemon.nomad_json.read import member

_MISSING = "volume not found"
#: how long an answer waits for the plugin.
PLUGIN_S = 130.0
#: Terraform retries an error for minutes, without a message, unless it has such a phrase.
_FINAL = "validation: "
_VOLUMES_MAX = 100


@route(api.CSI_GET, missing=_MISSING)
async def volume(exchange: Exchange) -> dict[str, Any]:
    """One CSI volume, with its attachments and the allocations that have claimed it."""
    answer = await exchange.ask(api.CSI_GET, id=exchange.path["id"])
    return volume_json(answer.status, answer.allocations)


async def _outcome(exchange: Exchange, namespace: str, id_: str, state: str) -> api.CSIVolumeStatus:
    """The volume when it has left this state. Raises: NotFound, HttpError."""
    query = exchange.request(api.CSI_GET, id=id_, namespace=namespace, allow_stale=False, min_query_index=0)
    answer = await exchange.call(api.CSI_GET, query)
    with suppress(TimeoutError):
        async with asyncio.timeout(PLUGIN_S):
            while answer.status.volume.state == state:
                answer = await exchange.call(api.CSI_GET, replace(query, min_query_index=answer.index))
            return answer.status
    raise HttpError(504, f'volume "{id_}" is still {state}: {answer.status.volume.state_description}')


@route(api.CSI_PUT)
@route(api.CSI_PUT, "PUT /v1/volume/csi/{id}")
async def register(exchange: Exchange) -> dict[str, Any]:
    """Register the existing CSI `Volumes`, or change them. The response waits for their plugin."""
    return await _put(exchange, register=True)


@route(api.CSI_PUT, "PUT /v1/volume/csi/{id}/create")
async def create(exchange: Exchange) -> dict[str, Any]:
    """Create the CSI `Volumes`, or change them. The response waits for their plugin."""
    return await _put(exchange, register=False)


async def _put(exchange: Exchange, *, register: bool) -> dict[str, Any]:
    try:
        return await _put_volumes(exchange, register=register)
    except InvalidInput as error:
        raise HttpError(400, f"{_FINAL}{error.message}") from error


async def _put_volumes(exchange: Exchange, *, register: bool) -> dict[str, Any]:
    sent = member(exchange.require_body(), "Volumes")
    if not isinstance(sent, list) or not 0 < len(sent) <= _VOLUMES_MAX:
        raise HttpError(400, f"missing volume definition: Volumes must have 1 to {_VOLUMES_MAX} items")
    made = []
    for wanted, secrets in [wanted_volume(each, exchange.warnings, register=register) for each in sent]:
        namespace = wanted.namespace or exchange.query.get("namespace") or "default"
        await exchange.ask(api.CSI_PUT, volume=wanted, secrets=secrets, namespace=namespace)
        found = await _outcome(exchange, namespace, wanted.id, PENDING)
        if found.volume.state != READY:
            await exchange.ask(api.CSI_DEREGISTER, id=wanted.id, namespace=namespace)
            raise HttpError(
                500, f'{_FINAL}the plugin has refused volume "{wanted.id}": {found.volume.state_description}'
            )
        made.append(volume_json(found, ()))
    return {"Volumes": made, "Warnings": "; ".join(exchange.warnings), **exchange.query_meta()}


@route(api.CSI_DEREGISTER, missing=_MISSING)
async def deregister(exchange: Exchange) -> Response:
    """Remove a CSI volume, and leave its data; with `force`, even before it is detached."""
    await exchange.ask(api.CSI_DEREGISTER, id=exchange.path["id"], force=exchange.flag("force"))
    return Response()


@route(api.CSI_DELETE, missing=_MISSING)
async def delete(exchange: Exchange) -> Response:
    """Delete a CSI volume with its data. The response waits for its plugin."""
    await exchange.ask(api.CSI_DELETE, id=exchange.path["id"])
    with suppress(NotFound):
        left = (
            await _outcome(exchange, exchange.query.get("namespace", ""), exchange.path["id"], DELETING)
        ).volume
        raise HttpError(500, f'volume "{left.id}" was not deleted: {left.state_description}')
    return Response()


@route(api.CSI_DETACH)
async def detach(exchange: Exchange) -> Response:
    """Release a CSI volume without waiting until its `node` has unmounted it."""
    await exchange.ask(api.CSI_DETACH, id=exchange.path["id"], node=exchange.query.get("node", ""))
    return Response()


@route(api.CSI_PLUGIN_LIST)
async def plugins(exchange: Exchange) -> list[dict[str, Any]]:
    """The CSI plugins."""
    return list(map(plugin_stub, await listed(exchange, api.CSI_PLUGIN_LIST, "plugins", view=plugin_stub)))


@route(api.CSI_PLUGIN_GET, missing="plugin not found")
async def plugin(exchange: Exchange) -> dict[str, Any]:
    """One CSI plugin, with its tasks by node."""
    answer = await exchange.ask(api.CSI_PLUGIN_GET, id=exchange.path["id"])
    return plugin_json(answer.plugin, answer.allocations)
