"""NodeStream: a stream of files or logs from a node, which waits briefly for a node that is not connected yet.

Theory: after a server has started or a connection has broken, a node is `ready` for some seconds before it can be
reached. The stream is opened again only as long as it has delivered nothing, so no output is repeated.
"""

import time
from functools import partial
from typing import Any

from daemon.api.operation import Operation
from daemon.cli.connection.session import Session
from daemon.model.errors import Unavailable

#: longest wait for a node, and the pause between two attempts.
WAIT_S = 10.0
RETRY_S = 0.25


class NodeStream:
    """A stream that is only read."""

    def __init__(self, session: Session, method: Operation[Any, Any], **fields: Any) -> None:
        """`fields`: those of the request, and `wait=False` if the node must answer at once."""
        wait = fields.pop("wait", True)
        self._open = partial(session.stream, method, **fields)
        self._stream = self._open()
        self._retry_until_s = time.monotonic() + (WAIT_S if wait else 0)

    def __enter__(self) -> NodeStream:
        return self

    def __exit__(self, *about: Any) -> None:
        self._stream.__exit__(*about)

    def recv(self, timeout_s: float | None = None) -> bytes | None:
        """The next frame; None at the end. Raises: TimeoutError; the error that ended the stream."""
        while True:
            try:
                data = self._stream.recv(timeout_s)
            except Unavailable as error:
                if not error.details.get("retry_after_s") or time.monotonic() >= self._retry_until_s:
                    raise
                self._stream.__exit__(None, None, None)
                time.sleep(RETRY_S)
                self._stream = self._open()
            else:
                self._retry_until_s = 0.0
                return data

    def poll(self, timeout_s: float) -> None:
        """Wait until the stream has a frame or has ended."""
        self._stream.poll([], timeout_s)
