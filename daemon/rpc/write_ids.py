"""Numbers the writes of a client that makes one at a time, so that a late copy of a write does no harm."""

from __future__ import annotations

from typing import TypeVar

from msgspec.structs import replace

from daemon.api.base import Write
from daemon.model.write import WriteId

W = TypeVar("W", bound=Write)


class WriteIds:
    """`id_`: a random id that no other writer ever uses."""

    def __init__(self, id_: str) -> None:
        self._id = id_
        self._number = 0

    def sign(self, request: W) -> W:
        """The request, stamped with the id of the next write, unless it is being sent again."""
        if request.write_id is not None:
            return request
        self._number += 1
        return replace(request, write_id=WriteId(writer=self._id, number=self._number))
