"""Policies and tokens for tests of a server with ACLs. `admin` is a `Kit`, or a `Host` of a cluster."""

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.jobspec.policy_file import read_policy
from daemon.model.acl import ParsedPolicy, Policy, Token
from daemon.model.base import decode, encode
from daemon.server.config import AclConfig, ServerConfig

WITH_ACLS = ServerConfig(data_dir=None, acl=AclConfig(enabled=True))
GUEST = Caller(Role.GUEST, key="guest")


def parsed(rules, name="p", **more):
    return ParsedPolicy(name=name, rules=rules, parsed=read_policy(rules, name), **more)


async def put_policy(admin, name, rules, **more):
    await admin.call(api.POLICY_PUT, api.PolicyPutRequest(policy=Policy(name=name, rules=rules, **more)))


async def new_token(admin, *policies, ttl_s=0, **more):
    request = api.TokenPutRequest(acl_token=Token(policies=policies, **more), expiration_ttl_ns=ttl_s * 10**9)
    return (await admin.call(api.TOKEN_PUT, request)).token


async def token_for(admin, name, rules, **more):
    """A token with one new policy."""
    await put_policy(admin, name, rules)
    return await new_token(admin, name, name=name, **more)


async def ask(server, operation, token="", caller=GUEST, stream=None, **fields):
    """Call as somebody who has only a token."""
    request = operation.request(token=getattr(token, "secret_id", token), **fields)
    body = await server.dispatcher.call(operation.name, encode(request), caller, stream=stream)
    return None if operation.is_stream else decode(body, operation.response)
