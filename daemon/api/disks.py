"""Messages that carry the data of an allocation to its replacement on another node. Pure."""

from typing import Annotated

from msgspec import Meta

from daemon.api.access import OwnNode, Servers, Target
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire

Id = Annotated[int, Meta(ge=0, lt=2**32 - 1)]
Size = Annotated[int, Meta(ge=0, lt=2**62)]


class Position(Wire, frozen=True, kw_only=True):
    """A byte of a file. `path`: the names below the allocation's directory; (): before all files."""

    path: tuple[bytes, ...] = ()
    offset: Size = 0


class DiskPiece(Wire, frozen=True, kw_only=True):
    """A directory, a link with its target as `data`, or a part of a file. `mode` includes the type."""

    at: Position
    mode: Id
    uid: Id = 0
    gid: Id = 0
    mod_time_ns: int = 0
    size: Size = 0
    data: bytes = b""


class DiskPage(Answer, frozen=True, kw_only=True):
    """Some pieces, and where the next page begins; None: this is the last one."""

    pieces: tuple[DiskPiece, ...] = ()
    next: Position | None = None
    #: the allocation's user, as `plugins.alloc_user.recorded` tells it.
    user: int | None = None


class FetchDiskRequest(Query, frozen=True, kw_only=True):
    """A node asks for the data of the allocation that one of its own replaces."""

    node_id: str
    secret_id: str
    alloc_id: str
    #: of the servers' state that has the allocation.
    state_index: int = 0
    start: Position = Position()


class ReadDiskRequest(Query, frozen=True, kw_only=True):
    """A server asks a node for the data of an allocation that has ended."""

    id: str
    start: Position = Position()


# fmt: off
NODE_FETCH_DISK = Operation(
    "Node.FetchDisk", FetchDiskRequest, DiskPage, Kind.LOCAL_READ, needs=OwnNode(), http=None)
ALLOC_READ_DISK = Operation(
    "Allocations.ReadDisk", ReadDiskRequest, DiskPage, Kind.READ, served_by="node",
    needs=Servers(of=Target("allocation")), http=None)
