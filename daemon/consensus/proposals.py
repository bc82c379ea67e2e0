"""Proposals: the bounded queue before the log.

Theory: a command is encoded, and decoded again, before it is queued. So every logged command can be read, and this
server applies exactly what the other servers will apply. The decoded command is kept, so nothing is decoded twice.
Plans that are accepted whole are the exception: they are large, and were decoded when they came from their worker.
"""

import asyncio
from collections import deque
from typing import NamedTuple

from daemon.aio.futures import fail
from daemon.consensus.options import LogOptions
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, Unavailable
from daemon.state.changes import Changes
from daemon.state.commands import Command, Envelope
from daemon.state.commands.base import level_of
from daemon.state.snapshots.strict import decode_strict


class Proposal(NamedTuple):
    """A command on its way into the log."""

    command: Command
    data: bytes
    future: asyncio.Future[Changes]


class ProposalQueue:
    """Proposals that are not in the log yet."""

    def __init__(self, options: LogOptions) -> None:
        self._options = options
        self._waiting: deque[Proposal] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def put(self, command: Command) -> asyncio.Future[Changes]:
        """Queue a command; the future returns its Changes when it is durable and applied.

        Raises: Unavailable when the queue is full; InvalidInput when the command cannot be encoded.
        """
        options = self._options
        if len(self._waiting) >= options.queue_entries_max or self._bytes >= options.queue_bytes_max:
            raise Unavailable(
                f"the log is busy: {len(self._waiting)} proposals ({self._bytes} bytes) wait for the disk; "
                "try again in a moment",
                retry_after_s=0.2,
            )
        data = encoded(command)
        if len(data) > options.entry_bytes_max:
            raise InvalidInput(
                f"{type(command).__name__} takes {len(data)} bytes, an entry at most {options.entry_bytes_max}; "
                "split it"
            )
        future: asyncio.Future[Changes] = asyncio.get_running_loop().create_future()
        as_read = command if command.is_decoded else decode_strict(data, Envelope).command
        self._waiting.append(Proposal(as_read, data, future))
        self._bytes += len(data)
        return future

    def take(self) -> list[Proposal]:
        """The next batch, which is written with one sync."""
        batch: list[Proposal] = []
        size = 0
        while self._waiting and len(batch) < self._options.batch_entries_max:
            size += len(self._waiting[0].data)
            if batch and size > self._options.batch_bytes_max:
                break
            proposal = self._waiting.popleft()
            self._bytes -= len(proposal.data)
            batch.append(proposal)
        return batch


def encoded(command: Command) -> bytes:
    """Encode a command as the data of an entry.

    Raises: InvalidInput when it has a value that cannot be encoded.
    """
    try:
        return encode(Envelope(schema=level_of(command), command=command))
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise InvalidInput(f"{type(command).__name__} cannot be written to the log: {error}") from error


def settle(future: asyncio.Future[Changes], outcome: Changes | Exception) -> None:
    """Give a proposer its answer, if it still waits."""
    if future.done():
        return
    if isinstance(outcome, Changes):
        future.set_result(outcome)
    else:
        fail(future, outcome)
