"""Reports the states of allocations to the servers, in batches, and retries until they are accepted.

Theory: only the latest state of each allocation is queued. A state that is being sent is kept until the servers have
accepted it. A newer state is sent after it. Nothing is lost, however long the servers are away. A pause follows
each batch. On a quiet node, the end of an allocation cuts it short, because other work may wait for that end.
"""

import asyncio
import logging
import random
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

import msgspec

from daemon.aio.retry import backoff_s
from daemon.api.nodes import NODE_UPDATE_ALLOC, NodeUpdateAllocRequest
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.networking.service import ServiceInstance
from daemon.model.resources import AllocatedResources
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_REPORT_CALL_S, REPORT_S
from daemon.rpc.write_ids import WriteIds

log = logging.getLogger("encamp.node")

_BATCH_MAX = 512
_RETRY_MAX_S = 5.0


#: None: the allocation's group has no services.
Services = tuple[ServiceInstance, ...] | None


class _State(NamedTuple):
    alloc: Allocation
    services: Services


class Reporter:
    """The queue of reports. One loop, `run`, owned by the node agent."""

    def __init__(self, identity: Identity, server: ServerPort, now_ns: Callable[[], int]) -> None:
        self._identity = identity
        self._server = server
        self._now_ns = now_ns
        self._waiting: dict[str, _State] = {}
        self._sending: dict[str, _State] = {}
        self._woken = asyncio.Event()
        #: set while the end of an allocation is queued.
        self._ended = asyncio.Event()
        #: seconds between two batches; the server sets it.
        self.interval_s = REPORT_S
        self._random = random.Random()
        self._writer = WriteIds(f"{self._random.getrandbits(64):016x}")
        self._one_at_a_time = asyncio.Lock()
        #: another agent uses this node's identity and sends the reports.
        self.is_mute = False

    def put(self, update: Allocation, services: Services = None) -> None:
        """Queue the latest state of an allocation. `services`: all its instances; None when its group has none."""
        self._waiting.pop(update.id, None)
        self._waiting[update.id] = _State(update, services)
        if update.client_terminal:
            self._ended.set()
        self._woken.set()

    def refuse(self, alloc: Allocation, why: str, *, status: ClientStatus = ClientStatus.FAILED) -> None:
        """Report the end of an allocation that never ran here."""
        self.put(
            msgspec.structs.replace(
                alloc,
                client_status=status,
                client_description=why,
                condition=None,
                metrics=None,
                reschedule_tracker=None,
                allocated_resources=AllocatedResources(),
            )
        )

    def mute(self) -> None:
        """Send no more reports: another agent is responsible for these allocations."""
        self.is_mute = True

    def is_told(self, alloc_id: str) -> bool:
        """Whether the servers have accepted the latest state of the allocation."""
        return alloc_id not in self._waiting and alloc_id not in self._sending

    async def run(self) -> None:
        """Send reports for ever."""
        tries = 0
        while True:
            await self._woken.wait()
            is_quiet = len(self._waiting) == 1
            if await self._send():
                tries = 0
                await self._pause(is_quiet)
            else:
                tries += 1
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def _pause(self, is_quiet: bool) -> None:
        """Let changes gather for the next batch. `is_quiet`: the last batch had only one allocation."""
        if not is_quiet:
            await asyncio.sleep(self.interval_s)
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(self.interval_s):
                await self._ended.wait()

    async def flush(self) -> bool:
        """Try once to send everything in the queue. False when the servers did not accept it."""
        while self._waiting:
            if not await self._send():
                return False
        return True

    async def _send(self) -> bool:
        async with self._one_at_a_time:
            return await self._send_batch()

    async def _send_batch(self) -> bool:
        self._woken.clear()
        self._ended.clear()
        if self.is_mute:
            self._waiting.clear()
            return True
        self._sending = dict(list(self._waiting.items())[:_BATCH_MAX])
        for alloc_id in self._sending:
            del self._waiting[alloc_id]
        request = NodeUpdateAllocRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            updates=tuple(state.alloc for state in self._sending.values()),
            sent_at_ns=self._now_ns(),
            services={id_: each.services for id_, each in self._sending.items() if each.services is not None},
        )
        accepted = False
        try:
            signed = self._writer.sign(request)
            await self._server.call(NODE_UPDATE_ALLOC, signed, timeout_s=NODE_REPORT_CALL_S)
            accepted = True
        except EncampError as error:
            log.warning(
                "the servers have not accepted %d allocation updates yet: %s", len(self._sending), error
            )
        finally:
            if not accepted:
                # put it back into the queue, but keep newer states
                self._waiting = {**self._sending, **self._waiting}
            self._sending = {}
            if self._waiting:
                self._woken.set()
        return accepted
