"""Node.FetchDisk: passes the data of an allocation on to the node of its replacement, and to no other."""

from daemon.api.disks import (
    ALLOC_READ_DISK,
    NODE_FETCH_DISK,
    DiskPage,
    FetchDiskRequest,
    ReadDiskRequest,
)
from daemon.model.enums import NodeStatus
from daemon.model.errors import NotFound, PermissionDenied
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import own_alloc
from daemon.server.endpoints.base import Endpoints


class DiskEndpoints(Endpoints):
    """The handler."""

    @handles(NODE_FETCH_DISK)
    async def fetch(self, request: FetchDiskRequest, call: Call) -> DiskPage:
        """One page. Raises: PermissionDenied; NotFound when the data is lost; Unavailable when it may still come."""
        await self._context.catch_up(request.state_index)
        state = self._context.state
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        group = state.volumes.group_of(alloc)
        if group is None or not group.ephemeral_disk.migrate:
            raise PermissionDenied(f"the job of allocation {alloc.id} does not ask for its data to migrate")
        previous = state.alloc(alloc.previous_allocation)
        node = state.node(previous.node_id) if previous is not None else None
        if previous is None or node is None:
            raise NotFound("the allocation or its node was garbage collected")
        if node.status in (NodeStatus.DOWN, NodeStatus.DISCONNECTED):
            raise NotFound(f"its node {node.name} is {node.status}")
        # ask in this server's name: one node has no right to read the data of another
        read = ReadDiskRequest(id=previous.id, start=request.start)
        return await self._to_node.ask(ALLOC_READ_DISK, read, previous, call)
