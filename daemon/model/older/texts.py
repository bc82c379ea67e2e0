"""The facts that older agents, and the data that they have written, state only in a sentence. Pure.

The sentences are those of released versions, and so never follow a change of today's messages.
"""

import re
from collections.abc import Iterable
from typing import Any

from daemon.model.enums import NodeEventKind
from daemon.model.scheduling.stops import StopReason

_UNKNOWN_METHOD = re.compile(r"no such RPC method: '([^']*)'")
_NODE_LOST = re.compile("node .* is unreachable")
_OOM_KILL = "one of its processes was killed because the task ran out of memory (OOM)"
_OOM_KILL_BYTES = _OOM_KILL.encode()
#: only those are listed whose reason decides something.
_STOP_REASONS = {
    "its node is down or gone": StopReason.NODE_LOST,
    "alloc was stopped for a move, restore or backup of a volume": StopReason.VOLUME,
    "It is paused for a backup, move or restore of its volume": StopReason.VOLUME,
}


def error_details(message: str) -> dict[str, Any]:
    """The details by which a command says that a server is too old. Versions up to 0.5 do not send them."""
    unknown = _UNKNOWN_METHOD.match(message)
    return {"unknown_method": unknown[1]} if unknown else {}


def is_interruption(error: str) -> bool:
    """Whether a volume's operation has failed only because its node or agent went away."""
    return (
        bool(_NODE_LOST.fullmatch(error)) or "the agent was restarted before the volumes were read" in error
    )


def is_rejection(error: str) -> bool:
    """Whether a notifier's error, written below feature level 6, says that its message is given up."""
    return error.startswith("a message was rejected: ")


def is_oom_kill(message: str) -> bool:
    """Whether a task event of version 0.5 says that one of the task's processes was killed for lack of memory."""
    return message == _OOM_KILL


def mentions_oom_kill(encoded_states: bytes) -> bool:
    """False when the task states have no such event."""
    return _OOM_KILL_BYTES in encoded_states


def node_event_kind(message: str) -> NodeEventKind | None:
    if message.startswith("Node marked as"):
        return NodeEventKind.ELIGIBILITY
    if message == "Node heartbeat missed":
        return NodeEventKind.LOSS
    return None


def stop_reason_of(description: str) -> StopReason | None:
    """`description`: that of a stopped allocation, or of a restart on its node."""
    return _STOP_REASONS.get(description)


def names_creator(created_by: str, accessors: Iterable[str]) -> bool:
    """Whether one of these tokens has created a join token of version 0.4, which has no `creators`."""
    return created_by.rstrip(")").endswith(tuple(accessor[:8] for accessor in accessors))
