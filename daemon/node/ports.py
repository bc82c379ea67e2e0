"""Interfaces that the node agent needs from the process that creates it."""

from typing import Protocol

from daemon.api.operation import Operation


class ServerPort(Protocol):
    """The connection to the servers."""

    async def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float) -> A:
        """Call and wait for the answer.

        Raises: the EncampError that the server answers with; Unavailable or DeadlineExceeded when no server answers.
        """
        ...


class ServerStream(Protocol):
    """The node's side of a stream, with the methods of daemon.rpc.stream.Stream."""

    async def send(self, data: bytes) -> None:
        """Send one frame; waits for credit. Raises when the caller has disconnected."""
        ...

    async def recv(self) -> bytes | None:
        """The caller's next frame; None when it sends no more. Raises when the caller has disconnected."""
        ...
