"""Access control: tokens, policies, roles, auth methods, binding rules and logins."""

import asyncio
from typing import Any

from daemon.api import acl, login
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route, serve
from daemon.model.errors import NotFound
from daemon.model.security.acl import AclRole, Token
from daemon.model.security.login import AuthMethod, BindingRule
from daemon.nomad_json.acl import rules_json
from daemon.nomad_json.read import member
from daemon.nomad_json.write import time_text, to_nomad
from plugins.durations import parse_duration
lazy from daemon.jobspec.policy_file import read_policy

_NO_TOKEN, _NO_POLICY, _NO_ROLE, _NO_METHOD, _NO_RULE = (
    f"ACL {each} not found" for each in ("token", "policy", "role", "auth-method", "binding rule")
)

# fmt: off
serve(acl.ACL_BOOTSTRAP, summary="Create the first management token.", answer="token")
serve(acl.TOKEN_SELF, summary="The token of the request.", answer="token", missing=_NO_TOKEN)
serve(acl.TOKEN_GET, summary="A token with its secret.", answer="token", missing=_NO_TOKEN)
serve(acl.TOKEN_DELETE, summary="Delete a token.", answer=None, missing=_NO_TOKEN)
serve(acl.POLICY_LIST, summary="The policies that the token may read.", answer="policies")
serve(acl.POLICY_PUT, summary="Create or replace a policy.", body="policy", answer=None)
serve(acl.POLICY_DELETE, summary="Delete a policy.", answer=None, missing=_NO_POLICY)
serve(acl.ROLE_LIST, summary="The roles that the token may read.", answer="roles")
serve(acl.ROLE_GET, summary="A role.", answer="role", missing=_NO_ROLE)
serve(acl.ROLE_GET_BY_NAME, summary="A role by its name.", answer="role", missing=_NO_ROLE)
serve(acl.ROLE_DELETE, summary="Delete a role.", answer=None, missing=_NO_ROLE)
serve(acl.ACL_CHECK, summary="Whether the token may call an `operation` or has a capability, and by which rule.")
serve(login.AUTH_METHOD_LIST, summary="The names and types of the auth methods.", answer="auth_methods")
serve(login.AUTH_METHOD_PUT, summary="Create or replace an auth method.", body="auth_method", answer="auth_method")
serve(login.AUTH_METHOD_GET, summary="An auth method, without its client secret.", answer="auth_method",
      missing=_NO_METHOD)
serve(login.AUTH_METHOD_DELETE, summary="Delete an auth method with its rules.", answer=None, missing=_NO_METHOD)
serve(login.BINDING_RULE_LIST, summary="The binding rules.", answer="binding_rules")
serve(login.BINDING_RULE_PUT, summary="Create a binding rule.", body="binding_rule", answer="binding_rule")
serve(login.BINDING_RULE_GET, summary="A binding rule.", answer="binding_rule", missing=_NO_RULE)
serve(login.BINDING_RULE_DELETE, summary="Delete a binding rule.", answer=None, missing=_NO_RULE)
serve(login.LOGIN, summary="Exchange a JWT for a token.", answer="token")
serve(login.OIDC_AUTH_URL, summary="Begin an OIDC login.")
serve(login.OIDC_COMPLETE, summary="Finish an OIDC login.", answer="token")
# fmt: on


@route(acl.TOKEN_LIST)
async def tokens(exchange: Exchange) -> list[Any]:
    """The tokens without their secrets; with `global`, only the global ones."""
    return await listed(exchange, acl.TOKEN_LIST, "tokens", global_only=exchange.flag("global"))


@route(acl.TOKEN_PUT, body="acl_token")
@route(acl.TOKEN_PUT, "PUT /v1/acl/token/{acl_token.accessor_id}", body="acl_token")
async def put_token(exchange: Exchange) -> Token:
    """Create a token, update the one with this accessor, or import one with both of its ids."""
    given, ttl = exchange.given(), member(exchange.body, "ExpirationTTL") or 0
    try:
        ttl_ns = ttl if type(ttl) is int else parse_duration(str(ttl))
    except ValueError as error:
        raise HttpError(400, f"ExpirationTTL is a duration such as 1h: {error}") from None
    return (await exchange.ask(acl.TOKEN_PUT, **given, expiration_ttl_ns=ttl_ns)).token


@route(acl.ONE_TIME_CREATE)
async def create_one_time_token(exchange: Exchange) -> dict[str, Any]:
    """A secret that can be exchanged once, within ten minutes, for the token of the request."""
    answer = await exchange.ask(acl.ONE_TIME_CREATE)
    token = {
        "OneTimeSecretID": answer.one_time_secret_id,
        "AccessorID": answer.accessor_id,
        "ExpiresAt": time_text(answer.expires_ns),
        "CreateIndex": answer.index,
        "ModifyIndex": answer.index,
    }
    return {"Index": answer.index, "OneTimeToken": token}


@route(acl.ONE_TIME_EXCHANGE)
async def exchange_one_time_token(exchange: Exchange) -> dict[str, Any]:
    """The token for a one-time secret."""
    answer = await exchange.ask(acl.ONE_TIME_EXCHANGE, **exchange.given())
    return {"Index": answer.index, "Token": answer.token}


@route(acl.POLICY_GET, missing=_NO_POLICY)
async def policy(exchange: Exchange) -> dict[str, Any]:
    """A policy with its rules."""
    found = (await exchange.ask(acl.POLICY_GET, **exchange.given())).policy
    rules = await asyncio.to_thread(read_policy, found.rules, found.name)
    return {**to_nomad(found), "RulesJSON": rules_json(rules, found.rules)}


@route(acl.POLICY_SELF)
async def own_policies(exchange: Exchange) -> list[Any]:
    """The policies of the request's token, or those that are attached to its task."""
    found = await listed(exchange, acl.POLICY_SELF, "policies")
    if "." in exchange.token:
        # Nomad does not vouch for a leader when it answers this for a task's identity
        exchange.headers["X-Nomad-KnownLeader"] = "false"
    return found


@route(acl.ROLE_PUT, body="role")
@route(acl.ROLE_PUT, "PUT /v1/acl/role/{role.id}", body="role")
async def put_role(exchange: Exchange) -> AclRole:
    """Create a role, or replace the one with this id."""
    if exchange.path:
        _merge(exchange, {"ID": exchange.path["role.id"]})
    try:
        return (await exchange.ask(acl.ROLE_PUT, **exchange.given())).role
    except NotFound as error:
        if "policy" in error.details:
            # clients would take 404 for a missing role
            raise HttpError(400, error.message) from error
        raise


@route(
    login.AUTH_METHOD_PUT,
    "PUT /v1/acl/auth-method/{auth_method.name}",
    body="auth_method",
    missing=_NO_METHOD,
)
async def update_method(exchange: Exchange) -> AuthMethod:
    """Update an auth method; fields that are empty keep their values."""
    before = await exchange.look_up(login.AUTH_METHOD_GET, name=exchange.path["auth_method.name"])
    _merge(exchange, to_nomad(before.auth_method))
    return (await exchange.ask(login.AUTH_METHOD_PUT, **exchange.given())).auth_method


@route(
    login.BINDING_RULE_PUT,
    "PUT /v1/acl/binding-rule/{binding_rule.id}",
    body="binding_rule",
    missing=_NO_RULE,
)
async def update_rule(exchange: Exchange) -> BindingRule:
    """Update a binding rule; an auth method, type or name that is empty keeps its value."""
    before = to_nomad(
        (await exchange.look_up(login.BINDING_RULE_GET, id=exchange.path["binding_rule.id"])).binding_rule
    )
    is_management = member(exchange.body, "BindType") == "management"
    # a rule without a selector matches every login, so only an explicit "" removes it
    kept = ["ID", "AuthMethod", "BindType", *(() if is_management else ("BindName",))]
    kept += [key for key in ("Selector", "Description") if member(exchange.body, key) is None]
    _merge(exchange, {key: before[key] for key in kept})
    return (await exchange.ask(login.BINDING_RULE_PUT, **exchange.given())).binding_rule


def _merge(exchange: Exchange, before: dict[str, Any]) -> None:
    """Fill the empty fields of the body. Raises: HttpError."""
    given = exchange.require_body().items()
    exchange.body = before | {
        key: value for key, value in given if value is False or value not in (None, "", 0, "0s")
    }


@route(None, "PUT /v1/acl/identity/client-introduction-token")
async def introduction_token(exchange: Exchange) -> None:
    """Not supported: a node joins with the join key in its key file."""
    raise HttpError(
        501, "encamp has no introduction tokens: a node joins with the node.key of `encamp operator keygen`"
    )
