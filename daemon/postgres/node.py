"""The member's end of the node's socket, through which it reaches its store."""

import socket
import time
from pathlib import Path

from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.model.storage.database import SOCKET, Ask, Reply

SECRETS = Path("/secrets")
#: a request that hangs on a dead server is given up early enough to try the next one.
ATTEMPT_S = 2.5


def ask(request: Ask, timeout_s: float = ATTEMPT_S, folder: Path = SECRETS) -> Reply:
    """One attempt. Every failure is a `Reply.error`, after which the change may still take effect."""
    deadline = time.monotonic() + timeout_s + request.wait_s
    try:
        return decode(_exchange(folder / SOCKET, encode(request), deadline), Reply)
    except (OSError, InvalidInput) as error:
        return Reply(error=f"the agent does not answer at {folder / SOCKET}: {error}")


def _exchange(path: Path, request: bytes, deadline: float) -> bytes:
    with socket.socket(socket.AF_UNIX) as connection:
        _limit(connection, deadline)
        connection.connect(str(path))
        connection.sendall(request)
        connection.shutdown(socket.SHUT_WR)
        answer = b""
        while True:
            _limit(connection, deadline)
            part = connection.recv(65536)
            if not part:
                return answer
            answer += part


def _limit(connection: socket.socket, deadline: float) -> None:
    left_s = deadline - time.monotonic()
    if left_s <= 0:
        raise TimeoutError("timed out")
    connection.settimeout(left_s)
