"""Downloads a file over HTTP, through redirects, and compares its checksum.

Theory: http.client does the protocol. Redirects are followed here, so that each goes through the gate, and the headers
of the job (they may be credentials) reach no other host than the one it names. A file counts only when it is complete:
the length that the server announced, and the checksum that the job gives.
"""

from __future__ import annotations

import errno
import hashlib
import http.client
import re
import ssl
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from typing import BinaryIO, Protocol
from urllib.parse import quote, unquote, urljoin, urlsplit

from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError, Order, WrongFile, shown, size
from plugins.tls import client_context

#: (bytes so far, bytes in all or 0).
Progress = Callable[[int, int], None]

_UNREACHABLE = (errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EHOSTDOWN)
_REDIRECTS_MAX = 10
_REDIRECTS = (301, 302, 303, 307, 308)
_PIECE = 1 << 18
_SUMS_MAX = 4 << 20
#: what a URL may contain as it is.
_PLAIN = "!#$%&'()*+,/:;=?@[]~"
_BSD_SUM = re.compile(r"\w+ ?\((.+)\) = ([0-9a-fA-F]+)")
_TYPES = {32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}


class _Digest(Protocol):
    def update(self, data: bytes, /) -> None: ...
    def hexdigest(self) -> str: ...


@cache
def tls(verifies: bool) -> ssl.SSLContext:
    """How https is spoken. The first call reads the certificates of the machine."""
    return client_context(verify=verifies)


@contextmanager
def _explained(url: str, silence_s: float) -> Iterator[None]:
    """Make messages for people of what goes wrong with a connection."""
    try:
        yield
    except TimeoutError:
        why = f"is not complete: the server sent nothing for {silence_s:g} s"
    except ssl.SSLCertVerificationError as error:
        why = f"was not asked: its certificate is not accepted: {error.verify_message}"
    except ssl.SSLError as error:
        why = f"does not speak https: {error.reason or error}"
    except http.client.HTTPException as error:
        why = f"gave no answer of HTTP: {str(error) or type(error).__name__}"
    except OSError as error:
        if not isinstance(error, ConnectionError) and error.errno not in _UNREACHABLE:
            raise  # the file cannot be written
        why = f"was lost on the way: {error.strerror or error}"
    else:
        return
    raise FetchError(f"{shown(url)} {why}")


class Web:
    """Downloads for one order."""

    def __init__(self, order: Order, gate: Gate, progress: Progress) -> None:
        self._order = order
        self._gate = gate
        self._progress = progress

    def download(self, into: BinaryIO) -> None:
        """Write the file of the order. Raises: FetchError, OSError."""
        order = self._order
        checksum = order.checksum or (self._listed(order.checksum_url) if order.checksum_url else "")
        digest = digest_for(checksum)

        def take(data: bytes) -> None:
            into.write(data)
            digest.update(data)

        self._get(order.url, take, order.limits.download_bytes, "artifact.http_max_size of the agent")
        compare(order, digest, checksum)

    def _listed(self, url: str) -> str:
        """The checksum of our file in a file with checksums."""
        pieces: list[bytes] = []
        self._get(url, pieces.append, _SUMS_MAX, "a file with checksums")
        found = find_sum(
            b"".join(pieces).decode(errors="replace"), self._order.name, urlname(self._order.url)
        )
        if not found:
            raise FetchError(f"{shown(url)} has no checksum for {self._order.name}")
        return found

    def _get(self, url: str, take: Callable[[bytes], None], most: int, limit: str) -> None:
        asked, ours = url, urlsplit(self._order.url)
        for _ in range(_REDIRECTS_MAX + 1):
            parts = urlsplit(url)
            if parts.scheme not in ("http", "https") or not parts.hostname:
                why = "and only http and https are followed"
                raise FetchError(f"{shown(asked)} leads to {shown(url)}, {why}")
            is_same = (parts.hostname, parts.port) == (ours.hostname, ours.port)
            is_same = is_same and parts.scheme in (ours.scheme, "https")
            connection = self._connection(parts.scheme, parts.hostname, parts.port)
            with closing(connection), _explained(url, self._order.limits.silence_s):
                answer = self._ask(connection, url, with_headers=is_same)
                if answer.status not in _REDIRECTS:
                    self._read(answer, asked, url, take, most, limit)
                    return
                url = urljoin(url, answer.getheader("Location") or "")
        raise FetchError(f"{shown(asked)} was redirected more than {_REDIRECTS_MAX} times")

    def _connection(self, scheme: str, host: str, port: int | None) -> http.client.HTTPConnection:
        silence_s = self._order.limits.silence_s
        usual = 443 if scheme == "https" else 80
        connection = http.client.HTTPConnection(host, port or usual)
        # signatures of URLs include the header Host, which has no port then
        connection.default_port = usual
        open_ = partial(self._gate.connect, host, connection.port)

        def connect() -> None:
            raw = open_()
            raw.settimeout(silence_s)
            verifies = not self._order.insecure
            connection.sock = (
                tls(verifies).wrap_socket(raw, server_hostname=host) if scheme == "https" else raw
            )

        connection.connect = connect  # type: ignore[method-assign]
        return connection

    def _ask(
        self, connection: http.client.HTTPConnection, url: str, *, with_headers: bool
    ) -> http.client.HTTPResponse:
        parts, ours = urlsplit(url), urlsplit(self._order.url)
        headers = {"User-Agent": self._order.user_agent, "Accept": "*/*"}
        given = self._order.headers
        kept = {key: value for key, value in given.items() if with_headers or key.title() in headers}
        who = ours if with_headers and not parts.username else parts
        if who.username and "authorization" not in map(str.lower, given):
            pair = f"{unquote(who.username)}:{unquote(who.password or '')}"
            kept["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
        own = {key: value for key, value in headers.items() if key.lower() not in map(str.lower, kept)}
        target = quote(parts.path or "/", safe=_PLAIN) + (
            f"?{quote(parts.query, safe=_PLAIN)}" if parts.query else ""
        )
        encoded = {key: value.encode() for key, value in {**own, **kept}.items()}
        connection.request("GET", target, headers=encoded)
        return connection.getresponse()

    def _read(
        self,
        answer: http.client.HTTPResponse,
        asked: str,
        url: str,
        take: Callable[[bytes], None],
        most: int,
        limit: str,
    ) -> None:
        by = f" (redirected to {shown(url)})" if url != asked else ""
        if answer.status != 200:
            raise FetchError(f"{shown(asked)}{by} answered {answer.status} {answer.reason}")
        total, done = answer.length or 0, 0
        if total > most:
            raise FetchError(f"{shown(asked)} has {size(total)}, and {limit} allows {size(most)}")
        while piece := answer.read1(_PIECE):
            done += len(piece)
            if done > most:
                raise FetchError(f"{shown(asked)} has more than {size(most)}, which {limit} allows")
            take(piece)
            self._progress(done, total)
        if done < total:
            raise FetchError(
                f"{shown(asked)} is not complete: {done} of {total} bytes came before the connection ended"
            )


def urlname(url: str) -> str:
    """The name at the end of a URL."""
    return unquote(urlsplit(url).path.rpartition("/")[2])


def digest_for(checksum: str) -> _Digest:
    """Computes a checksum of the same type."""
    return hashlib.new(checksum.partition(":")[0] or "sha256", usedforsecurity=False)


def compare(order: Order, digest: _Digest, checksum: str) -> None:
    """Raises: WrongFile."""
    kind, _, wanted = checksum.partition(":")
    if wanted and digest.hexdigest() != wanted:
        raise WrongFile(
            f"{shown(order.url)} has the {kind} checksum {digest.hexdigest()}, and the job expects {wanted}: the file "
            "has changed, or the checksum is of another one"
        )


def find_sum(text: str, *names: str) -> str:
    """The checksum of a file in the output of programs such as sha256sum, as TYPE:HEX; "" when it is not there."""
    lines = [line.strip() for line in text.splitlines() if line.strip() and not line.startswith("#")]
    for line in lines:
        bsd = _BSD_SUM.fullmatch(line)
        value, name = (bsd[2], bsd[1]) if bsd else (line.split()[0], line.partition(" ")[2].strip(" *"))
        is_ours = name.rpartition("/")[2] in names or (not name and len(lines) == 1)
        if is_ours and len(value) in _TYPES and set(value.lower()) <= set("0123456789abcdef"):
            return f"{_TYPES[len(value)]}:{value.lower()}"
    return ""
