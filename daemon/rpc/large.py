"""Judges the caller of a large request before the request is decoded. Pure.

Theory: a decoded request takes up to fifty times the memory of its bytes. The fields that say who is calling can be
read while all others are skipped, which takes no memory. With them, the servers are asked whether the caller has the
operation's capability for anything at all. The request itself is authorized later, like any other.
"""

from typing import Any

from daemon.api.access import Capable
from daemon.api.acl import CheckRequest
from daemon.api.base import Request
from daemon.api.operation import Operation
from daemon.model.base import decode
from daemon.model.errors import InvalidInput
from daemon.model.security.capabilities import OF_EVERY_TOKEN

#: a smaller request is decoded within milliseconds.
LARGE_BYTES = 256 * 1024


def is_public(operation: Operation[Any, Any]) -> bool:
    """Whether a caller without any policy may call it. Its requests must never be large."""
    return not isinstance(operation.needs, Capable) or operation.needs.capability in OF_EVERY_TOKEN


def question(operation: Operation[Any, Any], body: bytes) -> CheckRequest:
    """What to ask before this large request is decoded. Raises: InvalidInput."""
    if is_public(operation):
        raise InvalidInput(f"a request of {operation.name} may have at most {LARGE_BYTES} bytes")
    sent = decode(body, Request)
    return CheckRequest(
        operation=operation.name,
        enforce=True,
        region=sent.region,
        token=sent.token,
        on_behalf_of=sent.on_behalf_of,
    )
