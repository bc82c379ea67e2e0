"""The agent itself, and its view of the cluster."""

from contextlib import suppress
from typing import Any

from starlette.responses import JSONResponse, Response

from daemon.agent.metrics.names import METRICS
from daemon.agent.metrics.nomad_names import under_nomad_names
from daemon.api import catalog as api
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.base import NS_PER_S
from daemon.model.errors import NotFound
from daemon.model.server import ServerHealth
from daemon.nomad_json.operator import SERF_VERSIONS, member_json
from daemon.nomad_json.write import time_text
lazy from daemon.agent.metrics.exporter import text_of

_NO_SPREAD = {"Rate": 0, "Stddev": 0}

serve(api.STATUS_LEADER, "GET /v1/status/peers", "The RPC addresses of the region's servers.", answer="peers")


@route(api.STATUS_LEADER)
async def leader(exchange: Exchange) -> str:
    """The RPC address of the leader."""
    return (await exchange.ask(api.STATUS_LEADER)).leader.removeprefix("tcp://")


@route(api.REGION_LIST)
async def regions(exchange: Exchange) -> list[str]:
    """The names of all regions."""
    return sorted(each.name for each in (await exchange.look_up(api.REGION_LIST)).regions)


@route(api.AGENT_HEALTH)
async def health(exchange: Exchange) -> Response:
    """Status 200 while the agent's roles work, else 500. `type=server` and `type=client` ask for one role."""
    answer = await exchange.look_up(api.AGENT_HEALTH)
    has_role = {"server": answer.server, "client": answer.client}
    found = {}
    for role in exchange.query.getlist("type") or [role for role, has in has_role.items() if has]:
        if role not in has_role:
            raise HttpError(400, f"Invalid type: it is server or client, and not {role[:40]!r}")
        problem = "No cluster leader" if role == "server" and not answer.has_leader else ""
        problem = problem if has_role[role] else f"{role} not enabled"
        found[role] = {"ok": not problem, "message": problem or "ok"}
    return JSONResponse(found, 200 if all(each["ok"] for each in found.values()) else 500)


@route(api.AGENT_METRICS)
async def metrics(exchange: Exchange) -> Response | dict[str, Any]:
    """The agent's metrics as Prometheus text; `format=prometheus` adds Nomad's names; `format=json` is Nomad's JSON."""
    accepted = exchange.connection.headers.get("accept", "")
    wants_text = "text/plain" in accepted or "openmetrics" in accepted
    wants_json = "application/json" in accepted or (exchange.setup.metrics_as_json and not wants_text)
    form = exchange.query.get("format") or ("json" if wants_json else "")
    answer = await exchange.look_up(api.AGENT_METRICS)
    figures = [*answer.figures, *(under_nomad_names(answer.figures) if form else ())]
    if form != "json":
        return Response(text_of(figures), media_type="text/plain; version=0.0.4")
    gauges, counters = [], []
    for each in figures:
        named = {"Name": each.name, "Labels": each.labels}
        if each.name in METRICS and METRICS[each.name].kind == "counter":
            counters.append(
                named | {"Count": 1, **dict.fromkeys(("Sum", "Min", "Max", "Mean"), each.value)} | _NO_SPREAD
            )
        else:
            gauges.append(named | {"Value": each.value})
    moment = (
        str(time_text(answer.timestamp_ns // NS_PER_S * NS_PER_S))
        .replace("T", " ")
        .replace("Z", " +0000 UTC")
    )
    unused: dict[str, list[Any]] = {"Samples": [], "Points": [], "PrecisionGauges": []}
    return {"Timestamp": moment, "Gauges": gauges, "Counters": counters, **unused}


@route(api.AGENT_SELF)
async def self_(exchange: Exchange) -> dict[str, Any]:
    """The main settings and the statistics of this agent."""
    agent = await exchange.look_up(api.AGENT_SELF)
    # clients read every statistic as text
    stats = {
        section: {
            key: str(value).lower() if isinstance(value, bool) else str(value)
            for key, value in values.items()
        }
        for section, values in agent.stats.items()
    }
    log = stats.get("log", {})
    if agent.server:
        stats["nomad"] = {"server": "true", "leader": str(log.get("role") == "leader").lower()}
    if agent.client:
        stats["client"] = {"node_id": agent.node_id, "known_servers": ",".join(_servers(agent))}
    me = ServerHealth(
        id=log.get("server_id", ""),
        name=agent.name,
        datacenter=agent.datacenter,
        address=agent.address,
        version=agent.version,
    )
    member = (
        member_json(me, agent.region)
        if agent.server
        else {"Name": "", "Addr": None, "Port": 0, "Tags": None, **SERF_VERSIONS}
    )
    return {"config": _config(agent), "member": member, "stats": stats}


def _config(agent: api.AgentSelfResponse) -> dict[str, Any]:
    config = agent.config
    ports, server, client = config["ports"], config["server"], config["client"]
    return {
        "Region": agent.region,
        "Datacenter": agent.datacenter,
        "NodeName": agent.name,
        "DataDir": config["data_dir"],
        "BindAddr": config["bind_addr"],
        "LogLevel": config["log"]["level"],
        "DevMode": config["dev"],
        "Ports": {"HTTP": ports["http"], "RPC": ports["rpc"], "Serf": ports["serf"]},
        "ACL": {"Enabled": config["acl"]["enabled"]},
        "Server": {
            "Enabled": agent.server,
            "BootstrapExpect": server["bootstrap_expect"],
            "AuthoritativeRegion": server["authoritative_region"],
            "NumSchedulers": server["num_schedulers"],
        },
        "Client": {
            "Enabled": agent.client,
            "Servers": client["servers"],
            "NodeClass": client["node_class"],
            "NodePool": client["node_pool"],
            "Meta": client["meta"],
        },
        "Telemetry": {"PrometheusMetrics": config["telemetry"]["prometheus_metrics"]},
        "Version": {"Version": agent.version, "VersionPrerelease": "", "VersionMetadata": "", "Revision": ""},
    }


def _servers(agent: api.AgentSelfResponse) -> list[str]:
    return list(filter(None, [agent.address] if agent.server else agent.config["client"]["servers"]))


@route(api.AGENT_SELF, "GET /v1/agent/servers")
async def servers(exchange: Exchange) -> list[str]:
    """The servers that this agent's node is configured to use."""
    agent = await exchange.look_up(api.AGENT_SELF)
    if not agent.client:
        raise HttpError(501, "this agent is not a node; /v1/agent/members lists the servers")
    return _servers(agent)


@route(api.AGENT_SELF, "GET /v1/agent/schedulers/config")
async def schedulers(exchange: Exchange) -> dict[str, Any]:
    """The number of this server's evaluation workers."""
    agent = await exchange.look_up(api.AGENT_SELF)
    if not agent.server:
        raise HttpError(400, "this agent is not a server")
    return {
        "server_id": agent.stats["log"].get("server_id", ""),
        "num_schedulers": agent.config["server"]["num_schedulers"],
        "enabled_schedulers": ["service", "batch", "system", "sysbatch", "_core"],
    }


@route(api.SERVER_MEMBERS)
async def members(exchange: Exchange) -> dict[str, Any]:
    """The servers of all regions."""
    answer = await exchange.look_up(api.SERVER_MEMBERS, wan=True)
    own = [each for each in answer.servers if each.region in ("", answer.region)]
    asked = next(
        (each for each in own if each.id == answer.server_id), own[0] if own else ServerHealth(id="")
    )
    return {
        "ServerName": asked.name,
        "ServerRegion": answer.region,
        "ServerDC": asked.datacenter,
        "Members": [member_json(each, answer.region) for each in answer.servers],
    }


@route(api.SERVER_JOIN)
async def join(exchange: Exchange) -> dict[str, Any]:
    """Join the servers at each `address`, which is that of their RPC. They may be of other regions."""
    addresses = tuple(exchange.query.getlist("address"))
    answer = await exchange.ask(
        api.SERVER_JOIN, addresses=addresses, wan=exchange.flag("wan"), any_region=True
    )
    failed = "; ".join(f"{address}: {why}" for address, why in answer.failures.items())
    return {"num_joined": len(answer.joined), "error": "" if answer.joined else failed, "warning": failed}


@route(api.SERVER_FORCE_LEAVE)
async def force_leave(exchange: Exchange) -> None:
    """Declare that the failed server `node` does not return. Its name may end in `.REGION`."""
    known, named = await exchange.look_up(api.REGION_LIST), exchange.query.get("node", "")
    name, _, region = named.rpartition(".")
    if region not in {each.name for each in known.regions}:
        name, region = named, known.region
    with suppress(NotFound):
        await exchange.ask(api.SERVER_FORCE_LEAVE, id=name, wan=region != known.region)


@route(api.GOSSIP_KEYRING)
@route(api.GOSSIP_KEYRING, "GET /v1/agent/keyring/{step}")
async def keyring(exchange: Exchange) -> dict[str, Any]:
    """`list`, or with PUT `install`, `use` or `remove` a `Key` of the gossip. Keys are shown as fingerprints."""
    if exchange.route.method == "GET" and exchange.path["step"] != "list":
        raise HttpError(405, "Invalid method", "only `list` allows GET")
    key, wan = exchange.member("Key", str) or "", exchange.flag("wan")
    answer = await exchange.ask(api.GOSSIP_KEYRING, step=exchange.path["step"], key=key, wan=wan)
    return {
        "Messages": {},
        "Keys": answer.keys,
        "PrimaryKeys": answer.primary_keys,
        "NumNodes": answer.servers,
    }
