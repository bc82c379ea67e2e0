"""Numbers the writes of a client that makes one at a time, so that a late copy of a write does no harm."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from daemon.api.base import Write
from daemon.model.write import WriteId


class WriteIds:
    """`id_`: a random id that no other writer ever uses."""

    def __init__(self, id_: str) -> None:
        self._id = id_
        self._number = 0

    def sign[W: Write](self, request: W) -> W:
        """The request, stamped with the id of the next write, unless it is being sent again."""
        if request.write_id is not None:
            return request
        self._number += 1
        return replace(request, write_id=WriteId(writer=self._id, number=self._number))


class Writers:
    """For a client that makes several writes at a time. The servers keep a row for each writer, so these are reused."""

    def __init__(self) -> None:
        self._idle: list[WriteIds] = []

    @contextmanager
    def signed[W: Write](self, request: W) -> Iterator[W]:
        """A writer is dropped after an error: its write may still be under way, and a later one would cancel it."""
        writer = self._idle.pop() if self._idle else WriteIds(os.urandom(8).hex())
        yield writer.sign(request)
        self._idle.append(writer)
