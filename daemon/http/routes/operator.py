"""The servers, their settings and their keys."""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
from msgspec.structs import replace
from starlette.responses import Response

from daemon.api import catalog as api
from daemon.api.access import Entry
from daemon.http.bodies import json_response
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.autopilot import AutopilotConfig
from daemon.model.errors import Conflict
from daemon.model.scheduling.rebalance import RebalancePlan
from daemon.model.scheduling.scheduler_config import BINPACK, SchedulerConfig
from daemon.model.server import ServerHealth
from daemon.nomad_json.operator import UNWRITTEN_INDEX, health_json, peer_json, root_key_json
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.write import to_nomad

#: a garbage collection of a large cluster takes longer than other calls.
GC_S = 60.0
#: how often settings are read and written, while others change them in between.
_ATTEMPTS = 5

serve(api.AUTOPILOT_GET_CONFIG, summary="The autopilot's settings.", answer="config")
serve(api.KEY_LIST, summary="The keys of nodes and operators, including revoked ones.", answer="keys")
serve(api.KEY_ADD, summary="Enroll the public `Key` of another operator, under a `Name`.")
serve(
    api.KEY_REVOKE, summary="Revoke a key, and close its connections.", answer="key", missing="key not found"
)
serve(api.REBALANCE_GET, summary="The progress of the current or last rebalance, and the automatic setting.")
serve(api.REBALANCE_START, summary="Carry out `Moves`, each with an `AllocID` and a `NodeID`.")
serve(api.REBALANCE_CANCEL, summary="Cancel the running rebalance.")
serve(api.REBALANCE_SET_AUTO, summary="Set the `MovesPerHour` of automatic rebalancing; 0 turns it off.")


@route(api.REBALANCE_PLAN)
async def rebalance_plan(exchange: Exchange) -> RebalancePlan:
    """Plan at most `MaxMoves` moves for the `Goals` repair, even or pack."""
    request = exchange.request(api.REBALANCE_PLAN, **exchange.given())
    return (await exchange.client.call(api.REBALANCE_PLAN, request, timeout_s=api.REBALANCE_PLAN_S)).plan


@route(api.SYSTEM_GC)
async def gc(exchange: Exchange) -> Response:
    """Delete terminated jobs, evaluations and allocations, and nodes that are down."""
    await exchange.client.call(api.SYSTEM_GC, exchange.request(api.SYSTEM_GC), timeout_s=GC_S)
    return Response()


# ---- settings ----


def _over[Config: (SchedulerConfig, AutopilotConfig)](
    stored: Any, exchange: Exchange, kind: type[Config], defaults: dict[str, Any], *own: str
) -> Config:
    """The settings in the body. A missing key has Nomad's default; those that only encamp has stay as stored."""
    kept = {key: value for key, value in to_nomad(stored).items() if key in own}
    return from_nomad(_merged(defaults | kept, exchange.require_body()), kind, exchange.warnings)


def _merged(base: dict[str, Any], said: dict[str, Any]) -> dict[str, Any]:
    found = {key: value for key, value in said.items() if key.lower() not in map(str.lower, base)}
    for key, default in base.items():
        value = member(said, key)
        is_nested = isinstance(default, dict) and isinstance(value, dict)
        found[key] = _merged(default, value) if is_nested else default if value in (None, "") else value
    return found


async def _replace[Config: (SchedulerConfig, AutopilotConfig)](
    exchange: Exchange,
    read: Callable[[], Awaitable[Config]],
    write: Callable[[Config], Awaitable[api.Answer]],
) -> tuple[bool, int]:
    """Whether settings were written, and the index. `write` gets the stored ones, and fails if they have changed."""
    for _ in range(_ATTEMPTS):
        stored = await read()
        index = stored.modify_index or UNWRITTEN_INDEX
        if "cas" in exchange.query and exchange.number("cas") != index:
            exchange.headers["X-Nomad-Index"] = str(index)
            return False, index
        try:
            return True, (await write(stored)).index
        except Conflict:
            continue
    raise Conflict("the settings were not written, because others keep changing them; try again")


@route(api.SCHEDULER_GET_CONFIG)
async def scheduler(exchange: Exchange) -> dict[str, Any]:
    """The scheduler's settings, including those of the quarantine."""
    answer = await exchange.ask(api.SCHEDULER_GET_CONFIG)
    return {
        "SchedulerConfig": answer.scheduler_config,
        "Index": answer.index,
        "KnownLeader": answer.known_leader,
        "LastContact": answer.last_contact_ns,
        "NextToken": "",
    }


@route(api.SCHEDULER_SET_CONFIG)
async def set_scheduler(exchange: Exchange) -> dict[str, Any]:
    """Replace the scheduler's settings; with `cas`, only at this index. Missing settings of encamp's own stay."""
    defaults = {
        "SchedulerAlgorithm": BINPACK,
        "MemoryOversubscriptionEnabled": False,
        "PreemptionConfig": {"SystemSchedulerEnabled": False},
    }

    async def read() -> SchedulerConfig:
        return (await exchange.look_up(api.SCHEDULER_GET_CONFIG, allow_stale=False)).scheduler_config

    async def write(stored: SchedulerConfig) -> api.Answer:
        config = _over(stored, exchange, SchedulerConfig, defaults, "Quarantine", "MassLossSharePercent")
        return await exchange.ask(
            api.SCHEDULER_SET_CONFIG, scheduler_config=config, cas=True, modify_index=stored.modify_index
        )

    is_updated, index = await _replace(exchange, read, write)
    return {"Updated": is_updated, "Index": index}


@route(api.AUTOPILOT_SET_CONFIG)
async def set_autopilot(exchange: Exchange) -> bool:
    """Replace the autopilot's settings; with `cas`, only at this index. Missing settings of encamp's own stay."""

    async def read() -> AutopilotConfig:
        return (await exchange.look_up(api.AUTOPILOT_GET_CONFIG, allow_stale=False)).config

    async def write(stored: AutopilotConfig) -> api.Answer:
        own = ("ReplacedServerThreshold", "DeadServerLastContactThreshold")
        config = _over(stored, exchange, AutopilotConfig, {"CleanupDeadServers": False}, *own)
        return await exchange.ask(
            api.AUTOPILOT_SET_CONFIG, config=config, cas=True, modify_index=stored.modify_index
        )

    return (await _replace(exchange, read, write))[0]


# ---- servers ----


@route(api.SERVER_HEALTH)
async def health(exchange: Exchange) -> Response:
    """The health of the servers; status 429 if one is not healthy."""
    answer = await exchange.look_up(api.SERVER_HEALTH)
    found = {
        "Healthy": answer.healthy,
        "FailureTolerance": answer.failure_tolerance,
        "Servers": [health_json(each) for each in answer.servers],
        "Leader": next((each.id for each in answer.servers if each.leader), ""),
        "Voters": [each.id for each in answer.servers if each.voter],
    }
    return json_response(exchange, found, 200 if answer.healthy else 429)


@route(api.SERVER_MEMBERS, "GET /v1/operator/raft/configuration")
async def raft(exchange: Exchange) -> dict[str, Any]:
    """The Raft peers."""
    answer = await exchange.look_up(api.SERVER_MEMBERS)
    return {"Servers": [peer_json(each) for each in answer.servers], "Index": answer.index}


@route(api.RAFT_REMOVE_PEER)
async def remove_peer(exchange: Exchange) -> None:
    """Remove the server with this `id` from the cluster."""
    if not exchange.query.get("id") or "address" in exchange.query:
        raise HttpError(400, "Must specify the peer's ID with ?id")
    servers = (await exchange.look_up(api.SERVER_MEMBERS)).servers
    await exchange.ask(api.RAFT_REMOVE_PEER, id=_peer(exchange, servers, "id").id)


@route(api.RAFT_TRANSFER)
async def transfer(exchange: Exchange) -> dict[str, Any]:
    """Make the server with this `id` or `address` the leader."""
    given = [key for key in ("id", "address") if exchange.query.get(key)]
    if len(given) != 1:
        raise HttpError(400, "must specify either id or address")
    servers = (await exchange.look_up(api.SERVER_MEMBERS)).servers
    wanted = _peer(exchange, servers, given[0])
    if len(servers) > 1:
        await exchange.ask(api.RAFT_TRANSFER, id=wanted.id)
    before = next((each for each in servers if each.leader), wanted)
    ends = {key: {"ID": each.id, "Address": each.address} for key, each in (("From", before), ("To", wanted))}
    return ends | {"Noop": wanted.leader, "Err": None}


def _peer(exchange: Exchange, servers: tuple[ServerHealth, ...], key: str) -> ServerHealth:
    """The server whose id or address is in the query. Raises: HttpError."""
    named = exchange.query[key]
    found = next((each for each in servers if getattr(each, key) == named), None)
    if found is None:
        raise HttpError(500, f'{key} "{named[:64]}" was not found in the Raft configuration')
    return found


# ---- root keys and the audit log ----


@route(api.ROOT_KEY_LIST)
async def root_keys(exchange: Exchange) -> list[dict[str, Any]]:
    """The keys that encrypt variables, without the keys themselves."""
    keys = (await exchange.ask(api.ROOT_KEY_LIST, ensure=True, allow_stale=False)).keys
    return [root_key_json(each, is_active=each is keys[0]) for each in keys]


@route(api.ROOT_KEY_ROTATE)
async def rotate(exchange: Exchange) -> dict[str, Any]:
    """Encrypt all variables with a new key, which is used at once."""
    if exchange.number("publish_time") or exchange.query.get("algo", "") not in ("", "aes256-gcm"):
        raise HttpError(
            400, "encamp does not support publish_time, or another algo than aes256-gcm; use -now"
        )
    # a token may have only the right to rotate, so ask as the route of the public keys does
    listing = replace(
        exchange.request(api.ROOT_KEY_LIST, ensure=True, allow_stale=False, min_query_index=0),
        token="",
        on_behalf_of=replace(exchange.caller, entry=Entry.BASIC),
    )
    await exchange.call(api.ROOT_KEY_LIST, listing)
    answer = await exchange.ask(api.ROOT_KEY_ROTATE)
    newest = (await exchange.call(api.ROOT_KEY_LIST, listing)).keys[0]
    return {"Key": root_key_json(newest, is_active=True), "Index": answer.index}


@route(api.ROOT_KEY_REMOVE, missing="root key not found")
async def remove_root_key(exchange: Exchange) -> dict[str, Any]:
    """Forget an old key. One that is in use stays, also with `force`."""
    return {"Index": (await exchange.ask(api.ROOT_KEY_REMOVE, id=exchange.path["id"])).index}


@route(api.AUDIT_READ)
async def audit(exchange: Exchange) -> list[dict[str, Any]]:
    """The last `count` (100) audit entries of each server, or those after each `after=SERVER_ID:CURSOR`."""
    after = dict(each.partition(":")[::2] for each in exchange.query.getlist("after"))
    count = exchange.number("count") if "count" in exchange.query else 100
    answer = await exchange.look_up(api.AUDIT_READ, count=count, after=after)
    return [to_nomad(each) | {"Lines": [_entry(line) for line in each.lines]} for each in answer.servers]


def _entry(line: bytes) -> Any:
    try:
        return msgspec.json.decode(line)
    except msgspec.DecodeError, ValueError:
        return line.decode(errors="replace")
