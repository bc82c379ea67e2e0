"""Registers the node and sends its heartbeats.

Theory: this is one loop. It registers the node when it starts, when the node's record has changed, and when a server
does not know the node. In between it sends heartbeats, at the interval that the server sets. After a failure it retries
quickly, because the servers replace the work of a node whose heartbeats are missing. Where the interval is long, the
node is more patient: thousands that gave up and retried sooner than they usually ask would keep a busy server busy.
"""

import asyncio
import logging
import random
import time
from collections.abc import Callable

from daemon.aio.retry import backoff_s
from daemon.aio.signal import Signal
from daemon.api.nodes import (
    NODE_HEARTBEAT,
    NODE_REGISTER,
    NodeHeartbeatRequest,
    NodeHeartbeatResponse,
    NodeRegisterRequest,
)
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, NotFound
from daemon.model.node import Node
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import BEAT_S, EXPIRY_S, NODE_BEAT_CALL_S, NODE_REGISTER_CALL_S
from daemon.rpc.write_ids import WriteIds

log = logging.getLogger("encamp.node")

_RETRY_MAX_S = 3.0
#: after being refused for this long, the agent concludes that it is a duplicate. After a restart it takes a few seconds
#: until the servers accept the new agent; in a very large cluster longer, and the refusal says how long.
DUPLICATE_AFTER_S = 20.0
#: changes within this time are registered together.
_DEBOUNCE_S = 0.2


class DuplicateAgent(Exception):
    """Another agent uses this node's identity, and the servers accept that agent."""


class NodeRemoved(Exception):
    """An operator has removed this node from the cluster for good."""


class Heartbeat:
    """Registration and heartbeat. One loop, `run`, owned by the node agent."""

    def __init__(
        self,
        server: ServerPort,
        node: Callable[[], Node],
        *,
        on_answer: Callable[[NodeHeartbeatResponse], None],
        ready: asyncio.Event,
    ) -> None:
        self._server = server
        self._node = node
        self._on_answer = on_answer
        self._changed = asyncio.Event()
        self._is_present = asyncio.Event()
        self._is_present.set()
        self._registered: Node | None = None
        self._random = random.Random()
        self._write_ids = WriteIds(f"{self._random.getrandbits(64):016x}")
        self._interval_s = BEAT_S
        self._accepted_at = time.monotonic()
        self._accepted = Signal()
        #: since when the servers say that another agent is this node; 0: they do not say so.
        self._refused_at = 0.0
        self._first_accepted_at: float | None = None
        #: the servers have accepted this agent for so long that they would have heard another one with its identity.
        self.is_only_agent = False
        #: set after a server has accepted the registration and the first heartbeat.
        self.ready = ready

    def changed(self) -> None:
        """The node's record may have changed: register again if it has."""
        self._changed.set()

    def set_absent(self, is_absent: bool) -> None:
        """Stop sending heartbeats, or resume."""
        if is_absent:
            self._is_present.clear()
        else:
            self._is_present.set()

    @property
    def silent_s(self) -> float:
        """Seconds since a server accepted a heartbeat, or since the start. The part of a heartbeat interval beyond
        BEAT_S does not count."""
        return time.monotonic() - self._accepted_at

    async def reaches_leader(self) -> bool:
        """Send a heartbeat now, and say whether it is accepted in time."""
        if self.silent_s > EXPIRY_S:
            return False
        self._changed.set()
        return await self._accepted.wait_past(self._accepted.value, 2 * NODE_BEAT_CALL_S)

    async def run(self) -> None:
        """Register and send heartbeats for ever. Raises: DuplicateAgent, NodeRemoved."""
        tries = 0
        while True:
            await self._is_present.wait()
            try:
                answer = await self._beat()
            except EncampError as error:
                if error.details.get("is_removed"):
                    raise NodeRemoved(error.message) from error
                self._check_duplicate(error)
                if isinstance(error, NotFound):
                    self._registered = None
                tries += 1
                if tries in (1, 5) or tries % 50 == 0:
                    log.warning("no server accepts this node's heartbeat (try %d): %s", tries, error)
                wait_s = self._backoff_factor * backoff_s(
                    tries, first_s=0.1, max_s=_RETRY_MAX_S, random_=self._random
                )
            else:
                if tries:
                    log.info("a server accepts this node's heartbeat again after %d tries", tries)
                tries = 0
                self._refused_at = 0.0
                wait_s = 0.0 if answer.register_again else answer.heartbeat_ttl_ns / 1e9
            await self._wait(wait_s)

    @property
    def _backoff_factor(self) -> float:
        """The factor for timeouts and for waits after a failure. Both together stay below a long interval."""
        return max(1.0, self._interval_s / (2 * BEAT_S))

    def _check_duplicate(self, error: EncampError) -> None:
        """Raises DuplicateAgent when the servers have refused this agent for long enough to be sure."""
        if not isinstance(error, Conflict):
            return
        now = time.monotonic()
        self._first_accepted_at = None
        self.is_only_agent = False
        self._refused_at = self._refused_at or now
        if now - self._refused_at >= max(DUPLICATE_AFTER_S, 2 * error.details.get("takeover_after_s", 0.0)):
            raise DuplicateAgent(error.message)

    async def _beat(self) -> NodeHeartbeatResponse:
        node = self._node()
        if node != self._registered:
            # if no answer comes, the servers may have the old record or the new one
            self._registered = None
            registration = self._write_ids.sign(NodeRegisterRequest(node=node))
            answer = await self._server.call(NODE_REGISTER, registration, timeout_s=NODE_REGISTER_CALL_S)
            self._registered = node
            self._on_answer(answer)
        request = self._write_ids.sign(NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id))
        answer = await self._server.call(
            NODE_HEARTBEAT, request, timeout_s=self._backoff_factor * NODE_BEAT_CALL_S
        )
        if answer.register_again:
            self._registered = None
            return answer
        self._on_answer(answer)
        self._interval_s = answer.heartbeat_ttl_ns / NS_PER_S
        now = time.monotonic()
        self._accepted_at = now + max(0.0, self._interval_s - BEAT_S)
        if self._first_accepted_at is None:
            self._first_accepted_at = now
        if now - self._first_accepted_at >= 2 * self._interval_s:
            self.is_only_agent = True
        self._accepted.notify()
        self.ready.set()
        return answer

    async def _wait(self, wait_s: float) -> None:
        try:
            async with asyncio.timeout(wait_s):
                await self._changed.wait()
        except TimeoutError:
            return
        self._changed.clear()
        await asyncio.sleep(_DEBOUNCE_S)
