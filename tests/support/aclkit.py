"""Policies and tokens for tests of a server with ACLs. `admin` is a `Kit`, or a `Host` of a cluster."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.config.settings import AclSettings
from daemon.jobspec.policy_file import read_policy
from daemon.model.base import decode, encode
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.service import Service
from daemon.model.scopes import Namespace
from daemon.model.security.acl import ParsedPolicy, Policy, Token
from daemon.model.storage.volume import DynamicVolume
from daemon.server.config import ServerConfig
from daemon.state.commands import NamespaceUpsert, VolumesPut
from tests.support.clusterkit import until
from tests.support.requests import least_request
from tests.support.serverkit import make_job, make_node
from tests.support.servicekit import instance, offer

WITH_ACLS = ServerConfig(data_dir=None, acl=AclSettings(enabled=True))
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


async def ask(server, operation, /, token="", caller=GUEST, stream=None, **fields):
    """Call as somebody who has only a token."""
    request = operation.request(token=getattr(token, "secret_id", token), **fields)
    body = await server.dispatcher.call(operation.name, encode(request), caller, stream=stream)
    return None if operation.is_stream else decode(body, operation.response)


def everything_in(namespace):
    """The rules of a team that may do all that can be done in its namespace."""
    return f"""
    namespace "{namespace}" {{
      policy       = "write"
      capabilities = ["alloc-node-exec", "host-volume-write"]
      variables {{
        path "*" {{ capabilities = ["read", "write", "destroy"] }}
      }}
    }}
    """


async def add_node(admin, name="n1"):
    node = make_node(name)
    node = replace(node, attributes={**node.attributes, ATTRIBUTE: str(LEVEL)})
    await admin.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    return node


async def populate(admin, node, name):
    """A namespace with one object of each kind, all with this name. Returns the allocation."""
    server = admin.server
    state, now_ns = server.context.state, server.context.clock.now_ns()
    if state.scopes.namespace(name) is None:
        await server.propose(
            NamespaceUpsert(time_ns=now_ns, namespace=Namespace(name=name, description=name))
        )
    group = {"name": name, "services": (Service(name=name, tags=(name,)),)}
    job = make_job(
        name, namespace=name, meta={name: name}, group=group, task={"name": name, "env": {"A": name}}
    )
    await admin.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    [alloc] = await until("a placement", lambda: list(state.allocs_by_job(name, name)))
    await offer(admin, node, alloc, instance(alloc, name, tags=(name,)))
    await admin.call(api.VARIABLE_PUT, api.VariablePutRequest(namespace=name, path=name, items={name: name}))
    volume = DynamicVolume(id=f"volume-{name}", namespace=name, name=name, node_id=node.id)
    await server.propose(VolumesPut(time_ns=now_ns, volumes=(volume,)))
    return alloc


def request_about(state, operation, name, **fields):
    """The least request about what `populate` has made. Where an id says which object, no namespace is named."""
    of = getattr(operation.needs, "of", None)
    rows = {
        "allocation": lambda: state.allocs_by_job(name, name),
        "evaluation": lambda: state.evals_by_job(name, name),
        "deployment": lambda: state.deployments_by_job(name, name),
        "node": state.nodes,
    }
    if not issubclass(operation.request, api.Request):
        return least_request(operation, name)
    if of is not None and of.kind in rows:
        return least_request(operation, next(iter(rows[of.kind]())).id[:13], **fields)
    if of is not None and of.kind == "submitted job":
        return operation.request(job=make_job(name, namespace=name), **fields)
    return least_request(operation, name, **{"namespace": name, **fields})
