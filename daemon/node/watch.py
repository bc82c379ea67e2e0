"""Follows what the servers want this node to run: a blocking query for indexes, then a fetch of what has changed.

Theory: the query returns the complete list (id -> index). The node fetches the allocations that are newer than its own.
If an allocation of the node is not in the list, the servers have forgotten it, and the node ends and removes it. The
indexes also reveal an answer from a server that lags behind; the node then asks again. A node with many allocations
mostly gets a partial list, which removes nothing.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Collection

from daemon.aio.retry import backoff_s
from daemon.api.nodes import NODE_ALLOCS, NODE_FETCH, FetchAllocsRequest, NodeAllocsRequest
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError, Unavailable
from daemon.model.job import Job
from daemon.model.storage.csi import ControllerCall, CSIAttachment
from daemon.model.storage.volume import DynamicVolume
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_FETCH_CALL_S, NODE_WATCH_CALL_S, NODE_WATCH_S

log = logging.getLogger("encamp.node")

_FETCH_MAX = 128
_RETRY_MAX_S = 5.0

#: the job is None when the servers do not have it any more (it was purged).
Arrived = Callable[[Allocation, Job | None], Awaitable[None]]


class Watch:
    """The node's view of what it shall run. One loop, `run`, owned by the node agent."""

    def __init__(
        self,
        identity: Identity,
        server: ServerPort,
        *,
        known: Callable[[], dict[str, int]],
        arrived: Arrived,
        vanished: Callable[[list[str]], Awaitable[None]],
        held: Callable[[Collection[str]], None],
        volumes: Callable[[Collection[DynamicVolume], int], None] = lambda *_: None,
        csi: Callable[[Collection[CSIAttachment], Collection[ControllerCall]], None] = lambda *_: None,
        registry_logins: Callable[[bool], Awaitable[None]] = lambda _: asyncio.sleep(0),
        private_network: Callable[[bool], None] = lambda _: None,
    ) -> None:
        self._identity = identity
        self._server = server
        #: id -> alloc_modify_index of the node's allocations.
        self._get_known = known
        self._on_arrived = arrived
        self._on_vanished = vanished
        self._on_held = held
        self._on_volumes = volumes
        self._on_csi = csi
        self._on_registry_logins = registry_logins
        self._on_private_network = private_network
        #: id -> index of allocations that were fetched already, including those that the node does not run.
        self._seen: dict[str, int] = {}
        self._min_query_index = 0
        #: the `state_index` of the last list that was fetched completely.
        self._changed_after = 0
        #: index of the servers' log that the last answer reflected; another server may lag behind it.
        self.state_index = 0
        #: the cluster that this node works for; another cluster may not know its allocations.
        self._cluster_id = ""
        self._random = random.Random()

    async def run(self) -> None:
        """Follow the servers for ever."""
        tries = 0
        logged_cause = ""
        while True:
            try:
                await self._round()
                tries = 0
                logged_cause = ""
            except EncampError as error:
                tries += 1
                # a new cause is logged at once; messages that differ only in their numbers have the same cause
                cause = "".join(char for char in error.message if not char.isdigit())
                is_reminder_due = tries in (1, 5) or tries % 50 == 0
                if is_reminder_due or cause != logged_cause:
                    logged_cause = cause
                    log.warning(
                        "cannot fetch this node's allocations from any server (try %d): %s", tries, error
                    )
                await asyncio.sleep(backoff_s(tries, first_s=0.1, max_s=_RETRY_MAX_S, random_=self._random))

    async def _round(self) -> None:
        """Wait for a change of what this node shall run, pass it to the callbacks, and fetch changed allocations."""
        request = NodeAllocsRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            min_query_index=self._min_query_index,
            max_query_time_ns=int(NODE_WATCH_S * 1e9),
            known_index=self.state_index,  # a server with an older state must not answer
            cluster_id=self._cluster_id,
            changed_after=self._changed_after,
        )
        answer = await self._server.call(NODE_ALLOCS, request, timeout_s=NODE_WATCH_CALL_S)
        self._cluster_id = answer.cluster_id
        self.state_index = answer.state_index
        self._on_held(answer.held)
        self._on_volumes(answer.volumes, answer.state_index)
        self._on_csi(answer.csi_attachments, answer.csi_calls)
        await self._on_registry_logins(answer.has_registry_logins)
        self._on_private_network(answer.has_private_network)
        if not answer.is_partial:
            await self._keep_only(answer.allocs)
        if not await self._fetch_changed(answer.allocs):
            # the next query returns the whole list at once
            self._min_query_index = 0
            self._changed_after = 0
            raise Unavailable("the servers did not send all allocations that they had listed")
        self._min_query_index = answer.index
        self._changed_after = answer.state_index

    async def _keep_only(self, wanted: dict[str, int]) -> None:
        gone = [alloc_id for alloc_id in self._get_known() if alloc_id not in wanted]
        if gone:
            await self._on_vanished(gone)
        self._seen = {alloc_id: index for alloc_id, index in self._seen.items() if alloc_id in wanted}

    async def _fetch_changed(self, wanted: dict[str, int]) -> bool:
        """Fetch the allocations that are new or have changed. Returns whether all of them have arrived."""
        known = self._get_known()
        to_fetch = [
            alloc_id
            for alloc_id, index in wanted.items()
            if known.get(alloc_id, self._seen.get(alloc_id, -1)) < index
        ]
        # handle changed allocations before new ones: a new one may have to wait for an end that was just decided
        to_fetch.sort(key=lambda alloc_id: alloc_id not in known)
        complete = True
        for start in range(0, len(to_fetch), _FETCH_MAX):
            part = to_fetch[start : start + _FETCH_MAX]
            if not await self._fetch(part, wanted):
                complete = False
        return complete

    async def _fetch(self, ids: list[str], wanted: dict[str, int]) -> bool:
        """Fetch one batch. Returns whether each allocation was at least as new as its index in `wanted`."""
        request = FetchAllocsRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            alloc_ids=tuple(ids),
            known_index=self.state_index,
        )
        answer = await self._server.call(NODE_FETCH, request, timeout_s=NODE_FETCH_CALL_S)
        jobs = {(job.namespace, job.id, job.version): job for job in answer.jobs}
        fresh = 0
        for alloc in answer.allocations:
            job = jobs.get((alloc.namespace, alloc.job_id, alloc.job_version))
            if alloc.alloc_modify_index < wanted.get(alloc.id, 0):
                continue
            await self._on_arrived(alloc, job)
            self._seen[alloc.id] = alloc.alloc_modify_index
            fresh += 1
        return fresh == len(ids)
