"""Nodes, and what their agents answer about their machines."""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.http.errors import HttpError, refusals_as
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route
from daemon.model.errors import NotFound
from daemon.model.node import HostVolume, Node
from daemon.model.storage.volume import READY
from daemon.nomad_json.allocs import alloc_json
from daemon.nomad_json.nodes import DynamicHostVolume, host_stats_json, stub_json

_MISSING = "node not found"
_UNKNOWN = "Unknown node"
#: Nomad responds to a change of a node with the message that also answers its heartbeats.
_OF_HEARTBEATS = (
    dict.fromkeys(("Features", "HeartbeatTTL", "LastContact", "NumNodes"), 0)
    | dict.fromkeys(("LeaderRPCAddr", "NextToken", "SchedulingEligibility"), "")
    | {"KnownLeader": False, "Servers": None, "SignedIdentity": None}
)


@route(api.NODE_GET, missing=_MISSING)
async def one_node(exchange: Exchange) -> Node:
    """One node. Its `HostVolumes` include the dynamic ones that the caller may read."""
    answer = await exchange.ask(api.NODE_GET, **exchange.path)
    if not answer.volumes:
        return answer.node
    found: dict[str, HostVolume] = {}
    token = ""
    while True:
        page = await exchange.look_up(api.VOLUME_LIST, namespace="*", next_token=token)
        for each in page.volumes:
            if each.node_id == answer.node.id and each.state == READY:
                found[each.name] = DynamicHostVolume(name=each.name, path=each.host_path, id=each.id)
        if not (token := page.next_token):
            return replace(answer.node, host_volumes=found | answer.node.host_volumes)


@route(api.NODE_LIST)
async def nodes(exchange: Exchange) -> list[Any]:
    """The nodes; `resources` and `os` add members. A filter sees the whole node."""
    return await node_list(exchange, api.NODE_LIST)


async def node_list(exchange: Exchange, operation: Operation[Any, Any], **fields: Any) -> list[Any]:
    """The stubs of the nodes that the operation lists."""
    with_resources, with_os = exchange.flag("resources"), exchange.flag("os")
    if not (with_resources or with_os or exchange.query.get("filter")):
        return await listed(exchange, operation, "nodes", **fields)
    found = await listed(exchange, operation, "whole", whole=True, **fields)
    return [stub_json(node, with_resources=with_resources, with_os=with_os) for node in found]


@route(api.ALLOC_LIST, "GET /v1/node/{id}/allocations")
async def allocations(exchange: Exchange) -> list[dict[str, Any]]:
    """The whole allocations of a node, in all namespaces that the caller may read."""
    asked = {"node": exchange.path["id"], "namespace": "*", "whole": True, "per_page": 0, "next_token": ""}
    try:
        answer = await exchange.ask(api.ALLOC_LIST, **asked)
    except NotFound:
        return []
    jobs = {(*job.key, job.version): job for job in answer.jobs}
    return [
        alloc_json(each, jobs.get((each.namespace, each.job_id, each.job_version)))
        for each in answer.allocations
    ]


def _updated(index: int, eval_ids: Sequence[str]) -> dict[str, Any]:
    ids = list(filter(None, eval_ids))
    return {
        "EvalIDs": ids or None,
        "EvalCreateIndex": index if ids else 0,
        "NodeModifyIndex": index,
        "Index": index,
        **_OF_HEARTBEATS,
    }


@route(api.NODE_ELIGIBILITY, missing=_MISSING)
async def eligibility(exchange: Exchange) -> dict[str, Any]:
    """Allow or forbid new work on a node. `eligible` also ends its quarantine."""
    given = exchange.given()
    with refusals_as(500):
        answer = await exchange.ask(api.NODE_ELIGIBILITY, **given)
    return _updated(answer.index, [answer.eval_id])


@route(api.NODE_DRAIN, missing=_MISSING)
async def drain(exchange: Exchange) -> dict[str, Any]:
    """Begin or change the drain of a node; without `DrainSpec`, end it."""
    exchange.require_body()
    given = exchange.given()
    # Nomad ignores MarkEligible when a drain begins, and its command sends both
    given["mark_eligible"] = given.get("mark_eligible", False) and "drain_spec" not in given
    answer = await exchange.ask(api.NODE_DRAIN, **given)
    return _updated(answer.index, [answer.eval_id])


@route(api.NODE_EVALUATE, missing=_MISSING)
async def evaluate(exchange: Exchange) -> dict[str, Any]:
    """Evaluate the jobs with work on a node, and the system jobs."""
    answer = await exchange.ask(api.NODE_EVALUATE, **exchange.given())
    return _updated(answer.index, answer.eval_ids)


@route(api.NODE_PURGE, missing=_MISSING)
async def purge(exchange: Exchange) -> dict[str, Any]:
    """Forget a node, and replace its allocations. A node that still runs registers again."""
    answer = await exchange.ask(api.NODE_PURGE, **exchange.given())
    return _updated(answer.index, answer.eval_ids)


async def _node_id(exchange: Exchange) -> str:
    """The node that the request names, or else that of this agent. Raises: HttpError."""
    found = exchange.query.get("node_id") or exchange.member("NodeID", str)
    if not (found := found or (await exchange.look_up(api.AGENT_HEALTH)).node_id):
        raise HttpError(400, "No local Node and node_id not provided")
    return found


@route(api.NODE_STATS, missing=_UNKNOWN)
async def stats(exchange: Exchange) -> dict[str, Any]:
    """The usage of the machine of `node_id`, or of this agent."""
    node = (await exchange.look_up(api.NODE_GET, id=await _node_id(exchange))).node
    usage = await exchange.look_up(api.NODE_STATS, id=node.id)
    return host_stats_json(
        usage, node.attributes.get("unique.storage.volume", ""), node.node_resources.cpu_shares
    )


@route(api.NODE_META_READ, missing=_UNKNOWN)
async def read_meta(exchange: Exchange) -> api.NodeMetaResponse:
    """The metadata of `node_id`, or of this agent's node."""
    return await exchange.look_up(api.NODE_META_READ, id=await _node_id(exchange))


@route(api.NODE_META_APPLY, missing=_UNKNOWN)
async def apply_meta(exchange: Exchange) -> api.NodeMetaResponse:
    """Set keys of a node's metadata; `null` removes a key."""
    exchange.require_body()
    given = exchange.given("NodeID") | {"id": await _node_id(exchange)}
    return await exchange.call(api.NODE_META_APPLY, exchange.request(api.NODE_META_APPLY, **given))


@route(api.NODE_GC, missing=_UNKNOWN)
async def collect(exchange: Exchange) -> None:
    """Remove the files of all terminated allocations from `node_id`, or from this agent's node."""
    await exchange.call(api.NODE_GC, exchange.request(api.NODE_GC, id=await _node_id(exchange)))
