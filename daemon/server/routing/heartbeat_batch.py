"""Heartbeats between two servers: a follower collects them for a moment and sends them to the leader in one call.

Theory: a call between servers costs far more than what the leader does for one heartbeat. The leader handles each of
them as if it had come alone, and its answer contains one result for each. Every heartbeat keeps its own timeout, and a
heartbeat that takes long does not delay the results of the others past theirs.
"""

import asyncio
import logging
from dataclasses import dataclass, field

from daemon.aio.futures import fail
from daemon.aio.scope import Scope, run_all
from daemon.api import catalog as api
from daemon.api.access import Caller
from daemon.api.nodes import HeartbeatBatchRequest, HeartbeatBatchResponse, HeartbeatResult
from daemon.model.errors import DeadlineExceeded, EncampError, Unavailable, rebuild
from daemon.rpc.dispatch import Call, Dispatcher, handles
from daemon.rpc.frames import decode_failure, encode_failure
from daemon.rpc.timeouts import inner_s
from daemon.server.cluster.peers import Connection

log = logging.getLogger("encamp.cluster")

#: how long heartbeats are collected. A node has a multiple of this time for its call.
WINDOW_S = 0.05
#: the most heartbeats in one call.
BATCH_MAX = 500
#: the most heartbeats that wait for the leader. More come only when it answers none.
WAITING_MAX = 20_000


@dataclass(slots=True, eq=False)
class _Heartbeat:
    """One heartbeat, as the node has sent it."""

    body: bytes
    until_s: float
    answer: asyncio.Future[bytes]


@dataclass(slots=True, eq=False)
class _Batch:
    connection: Connection
    beats: list[_Heartbeat] = field(default_factory=list)


class HeartbeatBatcher:
    """Both ends: `send` on a follower, `receive` on the leader."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._scope = Scope("heartbeats")
        #: still collects.
        self._batch: _Batch | None = None
        self._waiting = 0

    async def close(self) -> None:
        """Send nothing more. Heartbeats that still wait have no answer until their timeouts."""
        await self._scope.close()

    # ---- the follower ----

    async def send(self, connection: Connection, body: bytes, timeout_s: float) -> bytes:
        """The leader's answer to one heartbeat. Raises: the same as a call over the connection."""
        if self._waiting >= WAITING_MAX:
            raise Unavailable("too many heartbeats wait for the leader", retry_after_s=1)
        loop, batch = asyncio.get_running_loop(), self._batch
        if batch is None or batch.connection is not connection or len(batch.beats) >= BATCH_MAX:
            batch = self._batch = _Batch(connection)
            self._scope.spawn(self._deliver(batch), "batch")
        beat = _Heartbeat(body, loop.time() + timeout_s, loop.create_future())
        batch.beats.append(beat)
        self._waiting += 1
        try:
            with self._dispatcher.deadlines.within(timeout_s):
                return await beat.answer
        except TimeoutError:
            raise DeadlineExceeded("the leader has not responded to this heartbeat in time") from None
        finally:
            self._waiting -= 1

    async def _deliver(self, batch: _Batch) -> None:
        await asyncio.sleep(WINDOW_S)
        if self._batch is batch:
            self._batch = None
        beats = [beat for beat in batch.beats if not beat.answer.done()]
        if not beats:
            return
        loop = asyncio.get_running_loop()
        timeout_s = max(beat.until_s for beat in beats) - loop.time()
        request = HeartbeatBatchRequest(
            beats=tuple(beat.body for beat in beats), timeout_s=inner_s(timeout_s)
        )
        try:
            answer = await batch.connection.call(api.NODE_HEARTBEATS, request, timeout_s=timeout_s)
        except EncampError as error:
            for beat in beats:
                _settle(beat, rebuild(error.code, error.message, error.details))
        else:
            for beat, result in zip(beats, answer.results, strict=True):
                _settle(beat, decode_failure(result.failure) if result.failure else result.answer)

    # ---- the leader ----

    @handles(api.NODE_HEARTBEATS)
    async def receive(self, request: HeartbeatBatchRequest, call: Call) -> HeartbeatBatchResponse:
        """Handle each heartbeat as if it had come alone."""
        results = (self._result(body, call.caller, request.timeout_s) for body in request.beats)
        tasks = await run_all("heartbeats of a follower", results)
        return HeartbeatBatchResponse(results=tuple(task.result() for task in tasks))

    async def _result(self, body: bytes, caller: Caller, timeout_s: float) -> HeartbeatResult:
        work = self._dispatcher.call(api.NODE_HEARTBEAT.name, body, caller, timeout_s)
        try:
            with self._dispatcher.deadlines.within(timeout_s):
                return HeartbeatResult(answer=await work)
        except TimeoutError:
            return HeartbeatResult(failure=encode_failure(DeadlineExceeded("this heartbeat took too long")))
        except EncampError as error:
            return HeartbeatResult(failure=encode_failure(error))
        except Exception as error:
            log.exception("a heartbeat from %s failed", caller.transport)
            return HeartbeatResult(failure=encode_failure(error))


def _settle(beat: _Heartbeat, outcome: bytes | EncampError) -> None:
    if beat.answer.done():
        return
    if isinstance(outcome, EncampError):
        fail(beat.answer, outcome)
    else:
        beat.answer.set_result(outcome)
