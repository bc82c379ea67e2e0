"""The Transport port: sends consensus messages and snapshots to the other servers.

Theory: messages may be lost, delayed, duplicated and reordered; the core can handle that. But no message may block
another one. So `send` never blocks, and a message that cannot be sent now is dropped, and its receiver reported as
unreachable. Snapshots are large, so they use a separate path with flow control.
"""

from collections.abc import Callable, Iterator
from typing import Protocol

from daemon.consensus.raft.members import Members
from daemon.consensus.raft.messages import AnyMessage, InstallSnapshot

#: (sender, message).
OnMessage = Callable[[str, AnyMessage], None]
#: called with the id of a server that a message did not reach.
OnUnreachable = Callable[[str], None]


class Transport(Protocol):
    """The connection to the other servers of one cluster. All methods run on the event loop."""

    def listen(self, on_message: OnMessage, on_unreachable: OnUnreachable) -> None:
        """Set the callbacks. Called once, before anything is sent."""
        ...

    def follow(self, members: Members) -> None:
        """Set the current members; connections to other servers may be closed."""
        ...

    def send(self, receiver: str, message: AnyMessage) -> None:
        """Send a message, or drop it."""
        ...

    async def send_snapshot(self, receiver: str, head: InstallSnapshot, pieces: Iterator[bytes]) -> None:
        """Send a whole snapshot; another thread reads `pieces`. Returns when the receiver has stored it.

        Raises: EncampError.
        """
        ...
