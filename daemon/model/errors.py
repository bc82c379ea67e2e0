"""Errors, named by what the caller can do next, and their codes on the wire.

Theory: the RPC layer sends (code, message, details), and the client rebuilds the error class. No code depends on the
text of a message.
Pure.
"""

from typing import Any, ClassVar


class EncampError(Exception):
    """Base class of all errors that callers of encamp should handle."""

    code: ClassVar[str] = "internal"

    def __init__(self, message: str, **details: Any) -> None:
        super().__init__(message)
        self.message = message
        self.details = details


class InvalidInput(EncampError):
    """The request is wrong. Sending it again will not help."""

    code = "invalid"


class NotFound(EncampError):
    """The object does not exist."""

    code = "not_found"


class Conflict(EncampError):
    """The object has changed in the meantime; read it again."""

    code = "conflict"


class NotLeader(EncampError):
    """This server is not the leader; `details` may name the leader."""

    code = "not_leader"


class Unavailable(EncampError):
    """Not possible now: busy, no leader, disk full, node away. `details` may have retry_after_s."""

    code = "unavailable"


class DeadlineExceeded(EncampError):
    """No answer came in time. It is unknown whether the request took effect."""

    code = "deadline"


class PermissionDenied(EncampError):
    """The caller may not do this."""

    code = "denied"


class PeerFault(EncampError):
    """The other side broke the protocol."""

    code = "peer_fault"


class InvariantBroken(EncampError):
    """A bug in encamp. The process that detects it stops using the affected state."""

    code = "invariant"


BY_CODE: dict[str, type[EncampError]] = {
    cls.code: cls
    for cls in (
        EncampError,
        InvalidInput,
        NotFound,
        Conflict,
        NotLeader,
        Unavailable,
        DeadlineExceeded,
        PermissionDenied,
        PeerFault,
        InvariantBroken,
    )
}


def rebuild(code: str, message: str, details: dict[str, Any] | None = None) -> EncampError:
    """The error that a peer reported by its code. An unknown code becomes the base class."""
    return BY_CODE.get(code, EncampError)(message, **(details or {}))


def check(condition: bool, what: str, **facts: Any) -> None:
    """Raise when an invariant is violated. Unlike `assert`, this also works with `python -O`.

    Raises: InvariantBroken with the facts.
    """
    if not condition:
        listed = ", ".join(f"{key}={value!r}" for key, value in facts.items())
        raise InvariantBroken(f"{what} ({listed})" if listed else what, **facts)


def unknown_method(name: str) -> NotFound:
    """The error for an operation that this agent does not know."""
    return NotFound(
        f"no such RPC method: {name!r}; the caller may be newer than this agent", unknown_method=name
    )


def index_conflict(job_id: str, expected: int | None, current: int) -> Conflict | None:
    """The error for a submission that expects another modify index. `current` is 0 if the job does not exist."""
    if expected is None or expected == current:
        return None
    # programs match on these words
    if not current:
        what = "job does not exist"
    elif expected:
        what = f"job exists with conflicting job modify index: {current}"
    else:
        what = "job already exists"
    return Conflict(
        f"Enforcing job modify index {expected}: {what} (job {job_id}); check the current job, then try again",
        job_id=job_id,
        job_modify_index=current,
    )
