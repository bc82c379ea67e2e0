"""The identity of a write, by which a write that arrives twice is recognised. Pure.

Theory: a client numbers its writes. A copy may come late: a server sent it again because the answer was lost, or a
packet was delayed. Its number is then equal to or lower than that of a write that has already taken effect.
"""

from typing import Any

from daemon.model.base import Strict, Wire


class WriteId(Wire, frozen=True, kw_only=True):
    """Identity of one write."""

    #: random; one for each client that makes one write at a time.
    writer: str
    number: int
    #: index of the state of the first server that forwarded it; 0: it came directly from its client.
    since: int = 0


class Written(Strict, frozen=True, kw_only=True):
    """The latest write of a client, and its result."""

    writer: str
    number: int
    index: int
    #: content of its answer, by the field names of the result.
    answer: dict[str, Any] = {}
    #: code and message of the error, if the write was refused.
    refused: tuple[str, str] | None = None
