"""NodePool.*: create, read and delete node pools.

Not here: the jobs of a pool (jobs/listing.py).
"""

from collections.abc import Iterable
from functools import partial
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.scopes import check_pool_spec
from daemon.jobspec.validate import errors
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.scopes import ALL, NodePool
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.machines.nodes import node_page
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.server.queries import blocking, find_pool
from daemon.state.commands import NodePoolUpsert


class NodePoolEndpoints(ResourceEndpoints):
    """Handlers of NodePool.*."""

    resource = api.NODE_POOLS

    def visible(self, request: Any, call: Call) -> Iterable[Any]:
        """The pools that the caller may read."""
        scopes = self._context.state.scopes
        return map(scopes.node_pool, filter(partial(call.rights.has, "read-node-pool"), scopes.node_pools()))

    def find(self, key: str, call: Call) -> NodePool:
        """The permission of the operation is about this pool; deleting it needs no right to read it."""
        return find_pool(self._context.state, key)

    async def put(self, request: api.NodePoolPutRequest, call: Call) -> api.Empty:
        """Create or replace a pool. Raises: InvalidInput, Conflict."""
        if problems := errors(check_pool_spec(request.pool)):
            raise InvalidInput(f"the node pool is not valid: {'; '.join(map(str, problems))}")
        if request.pool.require_join_key and not request.force:
            self._check_keys(request.pool.name, call)
        pool = request.pool
        stored = self._context.state.scopes.node_pool(request.pool.name)
        if request.keeps_require_join_key and stored is not None:
            pool = replace(pool, require_join_key=stored.require_join_key)
        command = NodePoolUpsert(time_ns=self._context.clock.now_ns(), pool=pool)
        return await self._commit(command)

    def _check_keys(self, pool: str, call: Call) -> None:
        """Raises Conflict, if requiring the pool's join key would lock out working nodes."""
        nodes = [
            each for each in self._context.state.scopes.without_key(pool) if each.status == NodeStatus.READY
        ]
        if nodes:
            named = ", ".join(f"{each.id[:8]} ({each.name})" for each in nodes[:5])
            raise Conflict(
                f"not all nodes in pool {pool!r} have its join key"
                + (f"; {len(nodes)} lack it, such as {named}" if call.rights.has("node:read") else "")
                + f". Restart them with the key_file of `encamp operator keygen -from cluster.key -node-pool {pool}`, "
                "or use -force, which disconnects them and replaces their allocations"
            )

    @handles(api.NODE_POOL_NODES)
    async def nodes(self, request: api.PoolNodesRequest, call: Call) -> api.NodeListResponse:
        """The nodes of a pool, in the order of their ids."""
        call.require("node:read")
        state = self._context.state
        name = find_pool(state, request.name).name

        def read() -> api.NodeListResponse:
            found = (node for node in state.nodes() if name in (ALL, node.node_pool))
            return node_page(found, request, max(1, state.table_index("nodes")))

        return await blocking(self._context, request, read, "nodes")
