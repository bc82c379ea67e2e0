"""The port between the runner and a network: packets, and streams with one frame in each direction.

Theory: there are two adapters, which must pass the same contract tests: UDP and TCP on a real port (udp.py), and memory
(memory/transport.py).
"""

from collections.abc import Awaitable, Callable
from typing import Protocol

from gossip.model import Address

OnPacket = Callable[[bytes, Address], None]
"""Called on the event loop for each packet, with its source."""

OnFrame = Callable[[bytes, Address], Awaitable[bytes | None]]
"""Called for each inbound frame; returns the answer, or None to close without one."""


UNANSWERED = (
    "it closed the connection without a response; probably its label or its keys differ from this member's, "
    "or it is not a gossip member"
)
"""The text of a StreamFailed. A member never answers what it cannot read, so that strangers learn nothing."""


class StreamFailed(Exception):
    """An exchange over a stream has failed; the text gives the reason."""


class Transport(Protocol):
    """The network functions that a runner needs."""

    async def open(self, on_packet: OnPacket, on_frame: OnFrame, head: bytes) -> Address:
        """Start to listen; returns the bound address. `head` is the label with which inbound frames must begin.

        Raises: OSError when the address is not available.
        """
        ...

    def send(self, address: Address, data: bytes) -> bool:
        """Send one packet now, or drop it; returns False when it was dropped here."""
        ...

    def drain(self) -> None:
        """Pass on all packets that have arrived, before the core checks its timeouts."""
        ...

    async def exchange(self, address: Address, data: bytes, timeout_s: float) -> bytes:
        """Connect, send a frame, and return the answer. Raises: StreamFailed."""
        ...

    async def close(self) -> None:
        """Stop listening and end all streams. Idempotent."""
        ...

    @property
    def streams_refused(self) -> int:
        """The number of inbound streams that were closed because of a limit or invalid data."""
        ...
