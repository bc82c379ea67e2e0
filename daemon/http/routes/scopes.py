"""Namespaces, node pools and quotas."""

from typing import Any

from starlette.responses import Response

from daemon.api import catalog as api
from daemon.http.errors import HttpError, refusals_as
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.http.routes.jobs import listed_jobs
from daemon.http.routes.nodes import node_list
from daemon.model.scheduling.quota import QuotaSpec
from daemon.model.scopes import Namespace, NodePool
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.scopes import NODE_IDENTITY_TTL_NS

_NO_NAMESPACE = "Namespace not found"
_NO_POOL = "node pool not found"
_NO_QUOTA = "Quota not found"
_NEUTRAL_TTLS = (None, 0, "", "0s", "24h", "24h0m0s", NODE_IDENTITY_TTL_NS)


def _spec[Spec: (Namespace, NodePool, QuotaSpec)](exchange: Exchange, kind: type[Spec]) -> Spec:
    """The object in the body. Raises: HttpError, InvalidInput."""
    named = next(iter(exchange.path.values()), "")
    spec = from_nomad({"Name": named} | exchange.require_body(), kind, exchange.warnings)
    if named and spec.name != named:
        raise HttpError(400, "the name in the body does not match the one in the path")
    return spec


def _is_default_cluster(key: str, value: Any) -> bool:
    """Whether a member of a namespace only chooses the one Vault or Consul cluster that jobs use anyway."""
    return (
        key.lower() in ("vaultconfiguration", "consulconfiguration")
        and isinstance(value, dict)
        and {name.lower(): each for name, each in value.items() if each not in (None, "")}
        == {"default": "default"}
    )


async def _delete(exchange: Exchange) -> Response:
    with refusals_as(500):
        await exchange.ask(exchange.operation, name=exchange.path["name"])
    return Response()


serve(api.NAMESPACE_LIST, summary="The namespaces that the caller has access to.", answer="namespaces")
serve(api.NAMESPACE_GET, summary="One namespace.", answer="namespace", missing=_NO_NAMESPACE)
serve(
    api.NAMESPACE_DELETE,
    summary="Delete a namespace with its dead jobs.",
    handler=_delete,
    missing="namespace not found",
)


@route(api.NAMESPACE_PUT)
@route(api.NAMESPACE_PUT, "PUT /v1/namespace")
async def put_namespace(exchange: Exchange) -> Response:
    """Create or replace a namespace. Without `Restricted`, that setting stays."""
    exchange.body = {
        key: each for key, each in exchange.require_body().items() if not _is_default_cluster(key, each)
    }
    spec, keeps = _spec(exchange, Namespace), member(exchange.body, "Restricted") is None
    with refusals_as(500):
        await exchange.ask(api.NAMESPACE_PUT, spec=spec, keeps_restricted=keeps)
    return Response()


serve(api.NODE_POOL_LIST, summary="The node pools that the caller may read.", answer="node_pools")
serve(api.NODE_POOL_GET, summary="One node pool.", answer="node_pool", missing=_NO_POOL)
serve(
    api.NODE_POOL_DELETE, summary="Delete a node pool that nothing uses.", handler=_delete, missing=_NO_POOL
)


@route(api.NODE_POOL_JOBS, missing=_NO_POOL)
async def pool_jobs(exchange: Exchange) -> list[api.JobStub]:
    """The jobs that ask for a node pool."""
    return await listed_jobs(exchange, api.NODE_POOL_JOBS, name=exchange.path["name"])


@route(api.NODE_POOL_NODES, missing=_NO_POOL)
async def pool_nodes(exchange: Exchange) -> list[Any]:
    """The nodes of a node pool."""
    if exchange.query.get("prefix"):
        raise HttpError(400, "prefix argument not allowed")
    return await node_list(exchange, api.NODE_POOL_NODES, name=exchange.path["name"])


@route(api.NODE_POOL_PUT)
@route(api.NODE_POOL_PUT, "PUT /v1/node/pools")
async def put_pool(exchange: Exchange) -> Response:
    """Create or replace a node pool. Without `RequireJoinKey`, that setting stays."""
    pool, keeps = _spec(exchange, NodePool), member(exchange.body, "RequireJoinKey") is None
    if member(exchange.body, "NodeIdentityTTL") not in _NEUTRAL_TTLS:
        raise HttpError(400, "encamp does not support NodeIdentityTTL: the keys of nodes do not expire")
    await exchange.ask(
        api.NODE_POOL_PUT, pool=pool, keeps_require_join_key=keeps, force=exchange.flag("force")
    )
    return Response()


serve(api.QUOTA_LIST, summary="The quotas.", answer="quotas")
serve(api.QUOTA_GET, summary="One quota.", answer="quota", missing=_NO_QUOTA)
serve(api.QUOTA_DELETE, summary="Delete a quota that no namespace uses.", handler=_delete, missing=_NO_QUOTA)
serve(api.QUOTA_USAGE_LIST, summary="The usage of all quotas in this region.", answer="usages")
serve(
    api.QUOTA_USAGE_GET, summary="The usage of one quota in this region.", answer="usage", missing=_NO_QUOTA
)


@route(api.QUOTA_PUT)
@route(api.QUOTA_PUT, "PUT /v1/quota")
async def put_quota(exchange: Exchange) -> Response:
    """Create or replace a quota."""
    await exchange.ask(api.QUOTA_PUT, quota=_spec(exchange, QuotaSpec))
    return Response()
