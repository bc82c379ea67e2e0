"""Messages about node pools. Pure."""

from daemon.api.access import InCluster, OnNamed
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.job_list import JobListRequest, JobListResponse
from daemon.api.node_list import NodeListRequest, NodeListResponse
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.scopes import NodePool


class NodePoolPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a node pool."""

    pool: NodePool
    #: the stored value of that field stays: the client does not know the field.
    keeps_require_join_key: bool = False
    #: require the pool's join key although some of its nodes lack it.
    force: bool = False


class NodePoolResponse(Answer, frozen=True, kw_only=True):
    """One node pool."""

    node_pool: NodePool


class NodePoolListResponse(Answer, frozen=True, kw_only=True):
    """The node pools that the caller may read, by name."""

    node_pools: tuple[NodePool, ...] = ()


class PoolJobsRequest(JobListRequest, frozen=True, kw_only=True):
    """List the jobs that ask for the node pool with this name."""

    name: str


class PoolNodesRequest(NodeListRequest, frozen=True, kw_only=True):
    """List the nodes in the node pool with this name."""

    name: str


_READ = OnNamed("read-node-pool")

# fmt: off
NODE_POOL_PUT = Operation(
    "NodePool.UpsertNodePool", NodePoolPutRequest, Empty, Kind.WRITE, is_shared=True,
    needs=OnNamed("write-node-pool", field="pool.name"), http="PUT /v1/node/pool/{pool.name}")
NODE_POOL_DELETE = Operation(
    "NodePool.DeleteNodePool", NameWrite, Empty, Kind.WRITE, is_shared=True,
    needs=OnNamed("delete-node-pool"), http="DELETE /v1/node/pool/{name}")
NODE_POOL_LIST = Operation(
    "NodePool.List", Query, NodePoolListResponse, Kind.READ, needs=InCluster("self:read"), http="GET /v1/node/pools")
NODE_POOL_GET = Operation(
    "NodePool.GetNodePool", NameQuery, NodePoolResponse, Kind.READ, needs=_READ, http="GET /v1/node/pool/{name}")
NODE_POOL_JOBS = Operation(
    "NodePool.ListJobs", PoolJobsRequest, JobListResponse, Kind.READ, needs=_READ, http="GET /v1/node/pool/{name}/jobs")
NODE_POOL_NODES = Operation(
    "NodePool.ListNodes", PoolNodesRequest, NodeListResponse, Kind.READ,
    needs=_READ, http="GET /v1/node/pool/{name}/nodes")

NODE_POOLS = Resource(
    noun="node pool", row=NodePool, table="node_pools", topic="settings", command="node pool", suffix="pool",
    list=NODE_POOL_LIST, get=NODE_POOL_GET, put=NODE_POOL_PUT, delete=NODE_POOL_DELETE)
