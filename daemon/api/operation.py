"""How an operation is declared: its name, its messages, its permission, its HTTP route, and who serves it. Pure."""

from enum import Enum, auto
from typing import Any, Literal

import msgspec

from daemon.api.access import Permission


class Kind(Enum):
    """What an operation does to the state, and so which server may answer and whether it can be retried."""

    #: the leader answers; any server does if the request allows a stale answer.
    READ = auto()
    #: only the leader answers.
    LEADER_READ = auto()
    #: the server that is asked answers from its own state.
    LOCAL_READ = auto()
    #: its log entry carries the id of the write, so that a retry changes nothing and gets the first answer.
    WRITE = auto()
    #: a write without an id that has the same result when it is executed twice.
    IDEMPOTENT = auto()
    #: a write that is never retried when it may have taken effect.
    AT_MOST_ONCE = auto()


class Operation[Q, A](msgspec.Struct, frozen=True):
    """One operation: a call with one answer, or a stream (frames in both directions, then a final status)."""

    name: str
    request: type[Q]
    response: type[A]
    kind: Kind
    needs: Permission
    #: "METHOD /path" in Nomad's HTTP API, with fields of the request in braces; None: it has no route there.
    http: str | None
    #: a server, the agent that is asked, or the node that the target of `needs` names or runs on.
    served_by: Literal["server", "agent", "node"] = "server"
    is_stream: bool = False
    #: a stream that holds a program or a connection in a task, and so must end soon after its client has vanished.
    needs_heartbeats: bool = False
    #: it does not queue behind a burst of other requests: it costs little, and a late one does harm.
    is_urgent: bool = False
    #: it writes what all regions share, so the authoritative region handles it.
    is_shared: bool = False

    def __post_init__(self) -> None:
        if OPERATIONS.setdefault(self.name, self) is not self:
            raise ValueError(f"the operation {self.name} is declared twice")

    @property
    def is_write(self) -> bool:
        """Whether it changes something."""
        return self.kind in _WRITES

    def may_retry(self, *, has_id: bool) -> bool:
        """Whether a call may be sent again when it is not known if it took effect. `has_id`: a write has its id."""
        return has_id if self.kind is Kind.WRITE else self.kind is not Kind.AT_MOST_ONCE


_WRITES = (Kind.WRITE, Kind.IDEMPOTENT, Kind.AT_MOST_ONCE)
#: operations by name. Only those whose module is loaded; `daemon.api.catalog` loads all.
OPERATIONS: dict[str, Operation[Any, Any]] = {}
