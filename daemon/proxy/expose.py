"""Reads an HTTP request for an exposed path, and writes it again so that it can ask for nothing else. Pure.

Theory: the service gets one GET or HEAD request without a body, and no later byte of the client. The request is parsed
by h11 and written anew, so the service cannot read it differently than the proxy did.
"""

from collections.abc import Mapping

import h11

#: bytes of a request's head.
HEAD_MAX = 16 * 1024
_DROPPED = (b"connection", b"content-length", b"transfer-encoding", b"upgrade", b"expect")


class Refused(Exception):
    """The request is not passed on."""

    def __init__(self, status: str) -> None:
        self.answer = f"HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode()


def forwarded(data: bytes, paths: Mapping[str, int]) -> tuple[int, bytes] | None:
    """The port to connect to, and the request to send; None: more data is needed. Raises: Refused."""
    reader = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_MAX)
    reader.receive_data(data)
    try:
        request = reader.next_event()
        if not isinstance(request, h11.Request):
            return None
        port = paths.get(request.target.partition(b"?")[0].decode("latin-1"))
        if port is None:
            raise Refused("404 Not Found")
        if request.method not in (b"GET", b"HEAD"):
            raise Refused("405 Method Not Allowed")
        headers = [each for each in request.headers if each[0] not in _DROPPED]
        if all(name != b"host" for name, _ in headers):
            headers.append((b"host", b"localhost"))
        again = h11.Request(
            method=request.method, target=request.target, headers=[*headers, (b"connection", b"close")]
        )
        return port, h11.Connection(h11.CLIENT).send(again) or b""
    except h11.ProtocolError:
        raise Refused("400 Bad Request") from None
