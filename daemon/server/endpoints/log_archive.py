"""Lists and reads the logs that nodes have kept, and tells nodes which ones were purged."""

import asyncio

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import EncampError, NotFound, Unavailable
from daemon.model.monitoring.log_archive import AFTER_SNAPSHOT, JobLogs
from daemon.model.node import Node
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of
from daemon.state.state import State

_NODE_S = 5.0
_NODES_AT_ONCE = 32


def with_launches(state: State, namespace: str, job_id: str) -> list[str]:
    """The ids of a job, of its launches and of the runs of its schedules."""
    job_ids = [job_id]
    job_ids += [run.id for run in state.runs_of(namespace, job_id)]
    if state.children(namespace, job_id) is not None:
        job_ids += [job.id for job in state.jobs() if (job.namespace, job.parent_id) == (namespace, job_id)]
    return job_ids


class LogArchiveEndpoints(Endpoints):
    """The handlers."""

    def _owner(self, namespace: str, job_id: str) -> JobLogs:
        owner = self._context.state.logs_of(namespace_of(namespace), job_id)
        if owner is None:
            raise NotFound(f"there are no logs of a job {job_id!r}; `encamp job status` lists the jobs")
        return owner

    def _node_ids(self, owner: JobLogs, request: api.ArchiveListRequest) -> set[str]:
        """The nodes on which an allocation may have ended since the request's time."""
        state = self._context.state
        times = list(owner.nodes.items())
        if (recovery := state.table("job_logs").get(AFTER_SNAPSHOT)) is not None:
            # after a restore, any node may have logs of allocations that the snapshot does not know
            times += [(node.id, recovery.modify_time_ns) for node in state.nodes()]
        for job_id in with_launches(state, owner.namespace, request.job_id):
            allocs = state.allocs_by_job(owner.namespace, job_id, brief=True)
            times += [(alloc.node_id, alloc.modify_time_ns) for alloc in allocs if alloc.client_terminal]
        return {node_id for node_id, at_ns in times if state.calendar.day_ns(at_ns) >= request.since_ns}

    @handles(api.ARCHIVE_LIST)
    async def list_logs(self, request: api.ArchiveListRequest, call: Call) -> api.ArchiveListResponse:
        """One page of a job's archived logs, from one node. Its token is `NODE/ALLOCATION`. Raises: NotFound."""
        owner = self._owner(request.namespace, request.job_id)
        first_id, _, first_alloc = request.next_token.partition("/")
        node_ids = sorted(id_ for id_ in self._node_ids(owner, request) if id_ >= first_id)
        if not node_ids:
            return api.ArchiveListResponse()
        node_id, *later = node_ids
        page = await self._page_of(node_id, owner, request, first_alloc if node_id == first_id else "", call)
        if page.next_token:
            token = f"{node_id}/{page.next_token}"
        else:
            token = later[0] if later else ""
        return replace(page, next_token=token)

    async def all_pages(self, request: api.ArchiveListRequest, call: Call) -> list[api.ArchiveListResponse]:
        """The pages of all nodes, which are asked at the same time."""
        owner = self._context.state.logs_of(request.namespace, request.job_id)
        if owner is None:
            return []
        pages: list[api.ArchiveListResponse] = []
        turns = asyncio.Semaphore(_NODES_AT_ONCE)

        async def add_pages(node_id: str) -> None:
            first_alloc = ""
            async with turns:
                while True:
                    pages.append(page := await self._page_of(node_id, owner, request, first_alloc, call))
                    if page.next_token <= first_alloc:
                        return
                    first_alloc = page.next_token

        await asyncio.gather(*map(add_pages, self._node_ids(owner, request)))
        return pages

    async def _page_of(
        self, node_id: str, owner: JobLogs, request: api.ArchiveListRequest, first_alloc: str, call: Call
    ) -> api.ArchiveListResponse:
        asked = api.NodeArchiveListRequest(
            id=node_id,
            owner=replace(owner, nodes={}),
            job_id=request.job_id,
            since_ns=request.since_ns,
            next_token=first_alloc,
        )
        page = await self._page(asked, call)
        node = self._context.state.node(node_id)
        return replace(page, node_id=node_id, node_name=node.name if node else node_id[:8])

    async def _page(self, asked: api.NodeArchiveListRequest, call: Call) -> api.ArchiveListResponse:
        try:
            async with asyncio.timeout(_NODE_S):
                return await self._to_node.ask(
                    api.NODE_ARCHIVE_LIST, asked, node_to_ask(self._context.state, asked.id), call
                )
        except TimeoutError:
            return api.ArchiveListResponse(problem="the node does not respond")
        except EncampError as error:
            return api.ArchiveListResponse(problem=error.message)

    @handles(api.ARCHIVE_READ)
    async def read(self, request: api.ArchiveReadRequest, call: Call) -> None:
        """Pass on the node's stream. Raises: NotFound, Unavailable."""
        owner = replace(self._owner(request.namespace, request.job_id), nodes={})
        asked = api.NodeArchiveReadRequest(id=request.node_id, owner=owner, log=replace(request, token=""))
        await self._to_node.ask(
            api.NODE_ARCHIVE_READ, asked, node_to_ask(self._context.state, request.node_id), call
        )

    @handles(api.NODE_LOG_OWNERS)
    async def owners(self, request: api.LogOwnersRequest, call: Call) -> api.LogOwnersResponse:
        """Tell a node which of its jobs still have a claim to their archived logs. Raises: Unavailable."""
        state = self._context.state
        if state.index < request.known_index:
            raise Unavailable("this server has not caught up with the node")
        authenticate(state, request.node_id, request.secret_id)
        owners = filter(None, (state.kept_logs(*key) for key in request.jobs))
        return api.LogOwnersResponse(
            owners=tuple(replace(owner, nodes={}) for owner in owners), wall_ns=self._context.clock.wall_ns()
        )


def node_to_ask(state: State, node_id: str) -> Node:
    """The node that holds some logs. Raises: NotFound; Unavailable, when it is lost."""
    node = state.node(node_id)
    if node is None:
        raise NotFound("the node was removed")
    if node.lost:
        raise Unavailable(f"the node is {node.status}")
    return node
