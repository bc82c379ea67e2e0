"""The actions that the core asks its shell to perform, in order. Pure."""

import msgspec

from gossip.model import Address, Event, QueryResult


class Action(msgspec.Struct, frozen=True, gc=False):
    """Base class of all actions."""


class Send(Action, frozen=True):
    """Send one packet."""

    address: Address
    data: bytes


class OpenStream(Action, frozen=True):
    """Connect, send one frame, read one frame; report through `on_stream_result(op, ...)` before the timeout."""

    op: int
    address: Address
    data: bytes
    timeout_s: float


class StreamReply(Action, frozen=True):
    """Answer an inbound stream and close it; None: close it without an answer."""

    stream: int
    data: bytes | None


class Emit(Action, frozen=True, gc=True):
    """Send an event to every event reader."""

    event: Event


class Persist(Action, frozen=True):
    """Append a line to the snapshot, if there is one. `sync`: it must be on disk before anything else happens."""

    line: str
    sync: bool = False


class SaveKeys(Action, frozen=True):
    """Store the keys of the keyring, then report through `keys_saved(handle, ...)`."""

    handle: int
    keys: tuple[bytes, ...]


class Asked(Action, frozen=True):
    """A query for the application: call its handler and report through `answer(handle, payload)`."""

    handle: int
    name: str
    payload: bytes
    source: str


class JoinDone(Action, frozen=True):
    """An attempt to join ended; `error` is empty on success."""

    op: int
    error: str


class QueryDone(Action, frozen=True, gc=True):
    """A query of this member has ended."""

    op: int
    result: QueryResult


class Stopped(Action, frozen=True):
    """The leave is complete: stop the shell."""


class Notice(Action, frozen=True):
    """A message for the log. `kind` is one of a few fixed words; `member` is the name of the member concerned."""

    kind: str
    member: str
    text: str
