"""The messages between supervisor and client: one JSON object per SEQPACKET message.

Theory: the socket preserves message boundaries, so the protocol needs no framing. If a body is too large for one
message, it is sent as a memfd together with a short message that announces it. Requests contain `n`, and answers repeat
it; events contain `event` and no `n`. Requests also contain `deadline`, in CLOCK_MONOTONIC seconds of this machine. So
a supervisor that was stopped for a while drops requests for which no client waits any more.

    request  {"n": 7, "op": "start", "deadline": 123.4, ...}       answer {"n": 7, "ok": {...}}
                                                                   or     {"n": 7, "error": KIND, "message":
                                                                   TEXT}
    event    {"event": "drained", "id": ID} - the spare pipe ends are not needed any more
             {"event": "reap", "id": ID, "pid": N, "start": N, ...} - reap your child, and report its exit status

The error KIND is one of: `not-found`, `spawn`, `launch`, `busy`, `expired`, `bad-request`, `internal`.
"""

import json
import os
import socket
lazy from typing import Any

from plugins import syscalls

#: increased with every addition; a newer client asks an older supervisor to replace itself.
VERSION = 5
#: the first version that knows `network` in a specification. Older ones ignore it, and would start the task in the
#: network of the host.
NETWORKS = 2
#: the first version that knows `stdio` in a specification.
STDIO = 5
#: largest message on the socket itself; well below the default socket buffer of 208 KiB.
INLINE_MAX_BYTES = 48 * 1024
#: largest body that is accepted; by default, the kernel limits argv and env of a process to 2 MiB.
BODY_MAX_BYTES = 8 * 1024 * 1024
#: tasks in one page of `list`, so that an answer needs no memfd.
LIST_PAGE_COUNT = 100
#: most file descriptors in one message: stdin, stdout, stderr and a body.
FDS_MAX_COUNT = 4
#: requested size of every output FIFO; a writer blocks when so much is unread. The kernel's default is 64 KiB.
PIPE_BYTES = 1024 * 1024

SOCKET_NAME = "supervisor.sock"
LOCK_NAME = "supervisor.lock"
LOG_NAME = "supervisor.log"

UNKNOWN_EXIT = "exit status unknown: the process ended while neither supervisor nor agent was watching it"


class BadMessage(Exception):
    """A message that does not follow this protocol."""


def encode(message: dict[str, Any], fds: list[int] | None = None) -> tuple[bytes, list[int], int | None]:
    """Return (bytes to send, file descriptors to send, memfd to close afterwards)."""
    data = json.dumps(message, separators=(",", ":")).encode()
    fds = list(fds or ())
    if len(data) <= INLINE_MAX_BYTES:
        return data, fds, None
    if len(data) > BODY_MAX_BYTES:
        raise BadMessage(f"message of {len(data)} bytes; at most {BODY_MAX_BYTES} are allowed")
    body = syscalls.memfd_create("encamp-message")
    with open(body, "wb", closefd=False) as file:
        file.write(data)
    return json.dumps({"body": len(data)}).encode(), [*fds, body], body


def _decode(data: bytes, fds: list[int]) -> tuple[dict[str, Any], list[int]]:
    """Return (message, file descriptors that belong to the request). A memfd with the body is read and closed.

    Raises: BadMessage; the caller must then close the connection and all file descriptors.
    """
    try:
        message = json.loads(data)
        if isinstance(message, dict) and isinstance(message.get("body"), int):
            if not fds or not 0 < message["body"] <= BODY_MAX_BYTES:
                raise BadMessage("a body was announced but did not come")
            body = fds.pop()
            try:
                message = json.loads(os.pread(body, message["body"], 0))
            finally:
                os.close(body)
    except ValueError as error:
        raise BadMessage(f"not JSON: {error}") from error
    if not isinstance(message, dict):
        raise BadMessage("not a JSON object")
    return message, fds


def receive(sock: socket.socket) -> tuple[dict[str, Any], list[int]]:
    """Read one message and its file descriptors.

    Raises: BlockingIOError when there is no message; EOFError when the other side has closed; BadMessage.
    """
    data, fds, flags, _ = socket.recv_fds(
        sock, INLINE_MAX_BYTES + 1024, FDS_MAX_COUNT, socket.MSG_CMSG_CLOEXEC
    )
    if flags & (socket.MSG_TRUNC | socket.MSG_CTRUNC):
        for fd in fds:
            os.close(fd)
        raise BadMessage("message longer than the protocol allows")
    if not data:
        raise EOFError
    return _decode(data, list(fds))
