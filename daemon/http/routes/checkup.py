"""What `encamp cluster status` and `cluster network status` conclude. Only in encamp."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

from daemon.api.diagnosis import SERVER_DIAGNOSE
from daemon.api.operation import Operation
from daemon.api.private_network import ASKING_NODES_S, NETWORK_STATUS, NetworkNodeStatus
from daemon.http.exchange import CALL_S, Exchange
from daemon.http.route import route
from daemon.model.networking.private_network import PairState
from daemon.nomad_json.write import to_nomad
lazy from daemon.checkup import Response, check_up
lazy from daemon.health.private_network import pairs_of

_PAIRS_MAX = 200


@route(SERVER_DIAGNOSE, "GET /v1/encamp/cluster/status")
async def cluster_status(exchange: Exchange) -> Any:
    """The `Findings` of `encamp cluster status`, and their worst `Level`; `all` examines every node."""

    async def ask[A](operation: Operation[Any, A], /, **fields: Any) -> A:
        timeout_s = fields.pop("timeout_s", CALL_S)
        request = exchange.request(operation, **{"min_query_index": 0, "prefix": ""} | fields)
        return await exchange.client.call(operation, request, timeout_s=timeout_s)

    def begin[A](operation: Operation[Any, A], /, **fields: Any) -> Response[A]:
        return partial(ask, operation, **fields)

    return await check_up(begin, everything=exchange.flag("all"))


@route(NETWORK_STATUS)
async def network(exchange: Exchange) -> dict[str, Any]:
    """The private network as its nodes see it now. `Pairs` has up to 200 of `PairCount`, the unconnected first."""
    request = exchange.request(NETWORK_STATUS)
    answer = await exchange.client.call(NETWORK_STATUS, request, timeout_s=ASKING_NODES_S)
    return {**to_nomad(answer), **await asyncio.to_thread(_pairs, answer.nodes)}


def _pairs(nodes: Sequence[NetworkNodeStatus]) -> dict[str, Any]:
    pairs = sorted(pairs_of(nodes), key=lambda pair: pair.state is PairState.CONNECTED)
    rows = [
        {
            "Node": pair.first.name,
            "Peer": pair.second.name,
            "State": str(pair.state or "unknown"),
            "Delay": pair.delay_ns,
            "MTU": pair.mtu,
            "CarriesWork": pair.carries_work,
            "Remedies": pair.remedies,
        }
        for pair in pairs[:_PAIRS_MAX]
    ]
    return {"Pairs": rows, "PairCount": len(pairs)}
