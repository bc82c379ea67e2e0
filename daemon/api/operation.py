"""What a method is: its name, its request and response types, and which machine answers. Pure.

A method is unary (one answer) or a stream (frames in both directions, then a final status). `target` says which machine
does the work: `server`, `agent` (the one that is asked), or `node` (the node that runs the allocation or has the id;
the request is forwarded to it).
"""

from __future__ import annotations

from typing import Any, Generic, Literal, TypeVar

import msgspec

Q = TypeVar("Q")
A = TypeVar("A")
Target = Literal["server", "agent", "node"]


class Operation(msgspec.Struct, Generic[Q, A], frozen=True):
    """One method. `stale_ok`: any server may answer from its own state, if the caller allows that."""

    name: str
    request: type[Q]
    response: type[A]
    target: Target = "server"
    write: bool = False
    stream: bool = False
    stale_ok: bool = True
    #: for a write: its log entry carries the write's identity, so that a second copy changes nothing and gets the first
    #: answer.
    once: bool = True
    #: for a write without `once`: executing it twice has the same result as executing it once.
    repeatable: bool = False
    #: only a node may call it, with its secret.
    node_only: bool = False
    #: a node's key may call it, too, about that node.
    own_node: bool = False
    #: only another server may call it.
    server_only: bool = False
    #: a key that may only read may not call it, although it writes nothing to the log.
    full_access: bool = False
    #: it does not wait behind a burst of other requests: it costs little, and a late one does harm.
    urgent: bool = False


#: methods by name. Only those whose module of `daemon.api` is loaded; `daemon.api.catalog` loads all.
OPERATIONS: dict[str, Operation[Any, Any]] = {}


def operation(name: str, request: type[Q], response: type[A], **rules: Any) -> Operation[Q, A]:
    """Define a method and add it to METHODS."""
    OPERATIONS[name] = Operation(name, request, response, **rules)
    return OPERATIONS[name]


def may_repeat(method: Operation[Any, Any], *, is_known: bool) -> bool:
    """Whether the caller may send a call again when it does not know if the first one took effect. `is_known`: the
    write has an identity."""
    return not method.write or method.repeatable or (method.once and is_known)
