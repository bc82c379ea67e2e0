"""Dynamic host volumes, and the claims of sticky groups on them."""

import asyncio
import uuid
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route
from daemon.model.base import wire_name
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.storage.volume import READY, DynamicVolume
from daemon.nomad_json.allocs import alloc_stub
from daemon.nomad_json.csi import volume_stub
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.volumes import wanted_volume
from daemon.nomad_json.write import to_nomad

_RESTORE_FIELDS = (
    "snapshot",
    "node_id",
    "force",
    "with_companions",
    "excluded",
    "cluster",
    "skip_space_check",
)
_MISSING = "volume not found"
#: how long an answer waits for the volume's node. After that the volume is still pending or deleting.
NODE_S = 30.0


@route(api.VOLUME_LIST)
async def volumes(exchange: Exchange) -> list[Any]:
    """With `type=host`, host volumes by `node_id` and `node_pool`; with `type=csi`, by `node_id` and `plugin_id`."""
    if exchange.query.get("type") == "csi":
        given = {key: exchange.query.get(key, "") for key in ("node_id", "plugin_id")}
        return list(
            map(volume_stub, await listed(exchange, api.CSI_LIST, "volumes", view=volume_stub, **given))
        )
    found = await listed(exchange, api.VOLUME_LIST, "volumes")
    node_id, pool = exchange.query.get("node_id", ""), exchange.query.get("node_pool", "")
    if exchange.query.get("type") != "host":
        exchange.headers.pop("X-Nomad-NextToken", None)
        return []
    return [each for each in found if each.node_id.startswith(node_id) and pool in ("", each.node_pool)]


@route(api.VOLUME_GET, missing=_MISSING)
async def volume(exchange: Exchange) -> dict[str, Any]:
    """One host volume, with the allocations that use it."""
    answer = await exchange.ask(api.VOLUME_GET, id=exchange.path["id"])
    return {
        **to_nomad(answer.volume),
        "Allocations": [alloc_stub(each) for each in answer.allocations] or None,
        "BackedUpWith": answer.backed_up_with,
        "BackupProblem": answer.backup_problem,
        "DoneBytes": answer.done_bytes,
        "TotalBytes": answer.total_bytes,
    }


async def _await_node(exchange: Exchange, namespace: str, volume_id: str) -> DynamicVolume:
    """The volume when its node has reported, or after NODE_S. Raises: NotFound; PermissionDenied."""
    query = exchange.request(
        api.VOLUME_GET, id=volume_id, namespace=namespace, allow_stale=False, min_query_index=0
    )
    answer = await exchange.call(api.VOLUME_GET, query)
    with suppress(TimeoutError):
        async with asyncio.timeout(NODE_S):
            while answer.volume.state != READY and not answer.volume.state_description:
                answer = await exchange.call(api.VOLUME_GET, replace(query, min_query_index=answer.index))
    return answer.volume


@route(api.VOLUME_PUT)
async def create(exchange: Exchange) -> dict[str, Any]:
    """Create a host volume with a plugin, or change the one with `Volume.ID`. The response waits for its node."""
    return await _put(exchange, register=False)


@route(api.VOLUME_PUT, "PUT /v1/volume/host/register")
async def register(exchange: Exchange) -> dict[str, Any]:
    """Register an existing directory as a host volume."""
    return await _put(exchange, register=True)


async def _put(exchange: Exchange, *, register: bool) -> dict[str, Any]:
    sent = member(exchange.require_body(), "Volume")
    if not isinstance(sent, dict):
        raise HttpError(400, "missing volume definition")
    wanted = wanted_volume(sent, exchange.warnings, register=register)
    is_new = not wanted.id
    namespace = wanted.namespace or exchange.query.get("namespace") or "default"
    wanted = replace(wanted, id=wanted.id or str(uuid.uuid4()), namespace=namespace)
    written = await exchange.ask(
        api.VOLUME_PUT,
        volume=wanted,
        is_new=is_new,
        keeps_backup="backup" not in map(str.lower, sent),
        namespace=namespace,
    )
    found = await _await_node(exchange, namespace, wanted.id)
    if found.state_description:
        if is_new:
            # delete the record of the failed volume, so that its name is free for the next attempt
            with suppress(PermissionDenied):
                await exchange.ask(api.VOLUME_DELETE, id=found.id, force=True, namespace=namespace)
        raise HttpError(500, f'volume "{found.name}" is not ready: {found.state_description}')
    return {"Volume": found, "Warnings": "; ".join(exchange.warnings), "Index": written.index}


@route(api.VOLUME_DELETE, missing=_MISSING)
async def delete(exchange: Exchange) -> dict[str, Any]:
    """Delete a host volume with its data; with `force`, only forget it. The response waits for its node."""
    answer = await exchange.ask(api.VOLUME_DELETE, id=exchange.path["id"], force=exchange.flag("force"))
    with suppress(NotFound, PermissionDenied):
        left = await _await_node(exchange, exchange.query.get("namespace", ""), exchange.path["id"])
        if left.state_description:
            raise HttpError(500, f'volume "{left.name}" was not deleted: {left.state_description}')
    return {"Index": answer.index}


@route(api.VOLUME_RESTORE)
async def restore(exchange: Exchange) -> dict[str, Any]:
    """Begin a restore, with `Snapshot`, `NodeID`, `Force`, `WithCompanions`, `Excluded`, `Cluster` and
    `SkipSpaceCheck`. The volume's `Operation` shows the result."""
    body = {} if exchange.body is None else exchange.require_body()
    names = [wire_name(each) for each in _RESTORE_FIELDS]
    # with a misspelt field, the wrong snapshot would replace the data
    if unknown := [key for key in body if key.lower() not in map(str.lower, names)]:
        raise HttpError(400, f"a restore has no field {unknown[0]!r}; it has {', '.join(names)}")
    wanted = from_nomad(
        {key: member(body, key) for key in body} | {"ID": exchange.path["id"]}, api.VolumeRestoreRequest, []
    )
    given = {key: getattr(wanted, key) for key in ("id", *_RESTORE_FIELDS)}
    return {"Index": (await exchange.ask(api.VOLUME_RESTORE, **given)).index}


@route(api.CLAIM_LIST)
async def claims(exchange: Exchange) -> list[api.ClaimStub]:
    """The claims of sticky groups, by `claim_id`, `job_id`, `task_group` and `volume_name`."""
    prefix = exchange.query.get("claim_id") or exchange.query.get("prefix", "")
    return await listed(exchange, api.CLAIM_LIST, "claims", **exchange.given(), prefix=prefix)


@route(api.CLAIM_DELETE, missing="claim not found")
async def delete_claim(exchange: Exchange) -> dict[str, Any]:
    """Remove a claim, so that the next allocation of its group may take another volume."""
    return {"Index": (await exchange.ask(api.CLAIM_DELETE, id=exchange.path["id"])).index}
