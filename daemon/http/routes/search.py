"""Search, and the scaling policies of jobs."""

from typing import Any

from daemon.api.scaling_policies import SCALING_POLICY_GET, SCALING_POLICY_LIST
from daemon.api.search import SEARCH_FUZZY, SEARCH_PREFIX, SearchResponse
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route
from daemon.model.scheduling.scaling_policy import JobPolicy
from daemon.nomad_json.write import to_nomad

_OF_STUB = ("ID", "Enabled", "Type", "Target", "CreateIndex", "ModifyIndex")


@route(SEARCH_PREFIX)
async def by_prefix(exchange: Exchange) -> dict[str, Any]:
    """The ids that begin with `Prefix`, for one `Context` or for `all`."""
    answer = await exchange.ask(
        SEARCH_PREFIX, **_asked(exchange), prefix=exchange.member("Prefix", str) or ""
    )
    return _json(
        answer, {name: [each.id for each in found] or None for name, found in answer.matches.items()}
    )


@route(SEARCH_FUZZY)
async def fuzzy(exchange: Exchange) -> dict[str, Any]:
    """The names that contain `Text`, for one `Context` or for `all`."""
    answer = await exchange.ask(SEARCH_FUZZY, **_asked(exchange), text=exchange.member("Text", str) or "")
    return _json(answer, answer.matches)


def _asked(exchange: Exchange) -> dict[str, str]:
    """Clients name the namespace in the query or in the body."""
    exchange.require_body()
    namespace = exchange.query.get("namespace") or exchange.member("Namespace", str) or ""
    return {"context": exchange.member("Context", str) or "all", "namespace": namespace}


def _json(answer: SearchResponse, matches: Any) -> dict[str, Any]:
    return {
        "Matches": matches,
        "Truncations": answer.truncations,
        "Index": answer.index,
        "KnownLeader": answer.known_leader,
        "LastContact": answer.last_contact_ns,
        "NextToken": "",
    }


@route(SCALING_POLICY_LIST)
async def policies(exchange: Exchange) -> list[dict[str, Any]]:
    """The scaling policies of all jobs or of one `job`, of any `type` or of one."""
    found = await listed(exchange, SCALING_POLICY_LIST, "policies", view=_stub, **exchange.given())
    return [_stub(each) for each in found]


def _stub(policy: JobPolicy) -> dict[str, Any]:
    whole = to_nomad(policy)
    return {key: whole[key] for key in _OF_STUB}


@route(SCALING_POLICY_GET, missing="policy not found")
async def policy(exchange: Exchange) -> JobPolicy:
    """One scaling policy, in whichever namespace it is."""
    return (await exchange.ask(SCALING_POLICY_GET, namespace="*", **exchange.path)).policy
