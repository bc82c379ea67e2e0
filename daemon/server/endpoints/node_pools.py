"""NodePool.*: create, read and delete node pools.

Not here: the jobs of a pool (job_list.py).
"""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.scopes import check_pool_spec
from daemon.jobspec.validate import errors
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.scopes import ALL
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.nodes import node_page
from daemon.server.queries import blocking, find_pool, page
from daemon.state.commands import NodePoolDelete, NodePoolUpsert


class NodePoolEndpoints(Endpoints):
    """Handlers of NodePool.*."""

    @handles(api.NODE_POOL_PUT)
    async def put(self, request: api.NodePoolPutRequest, call: Call) -> api.Empty:
        """Create or replace a pool. Raises: InvalidInput, Conflict."""
        if problems := errors(check_pool_spec(request.pool)):
            raise InvalidInput(f"the node pool is not valid: {'; '.join(map(str, problems))}")
        if request.pool.require_join_key and not request.force:
            self._check_keys(request.pool.name, call)
        pool, stored = request.pool, self._context.state.scopes.node_pool(request.pool.name)
        if request.keeps_require_join_key and stored is not None:
            pool = replace(pool, require_join_key=stored.require_join_key)
        command = NodePoolUpsert(time_ns=self._context.clock.now_ns(), pool=pool)
        return api.Empty(index=(await self._context.propose(command)).index)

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

    @handles(api.NODE_POOL_DELETE)
    async def delete(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete a pool that nothing uses. Raises: NotFound, Conflict, InvalidInput."""
        pool = find_pool(self._context.state, request.name)
        command = NodePoolDelete(time_ns=self._context.clock.now_ns(), name=pool.name)
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.NODE_POOL_LIST)
    async def list(self, request: api.Query, call: Call) -> api.NodePoolListResponse:
        """The pools that the caller may read."""
        state = self._context.state

        def read() -> api.NodePoolListResponse:
            names = (each for each in state.scopes.node_pools() if each.startswith(request.prefix))
            taken, token = page(filter(partial(call.rights.has, "read-node-pool"), names), str, request)
            return api.NodePoolListResponse(
                index=max(1, state.table_index("settings")),
                node_pools=tuple(find_pool(state, name) for name in taken),
                next_token=token,
            )

        return await blocking(self._context, request, read, "settings")

    @handles(api.NODE_POOL_GET)
    async def get(self, request: api.NameQuery, call: Call) -> api.NodePoolResponse:
        """One pool."""

        def read() -> api.NodePoolResponse:
            pool = find_pool(self._context.state, request.name)
            return api.NodePoolResponse(index=max(1, pool.modify_index), node_pool=pool)

        return await blocking(self._context, request, read, "settings")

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
