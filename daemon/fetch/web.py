"""Downloads a file over HTTP, through redirects, and compares its checksum.

Theory: http.client does the protocol. Redirects are followed here, so that each goes through the gate, and the headers
of the job (they may be credentials) reach no other host than the one it names. A file counts only when it is complete:
the length that the server announced, and the checksum that the job gives.
"""

import errno
import http.client
import io
import os
import shutil
import ssl
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from typing import BinaryIO
from urllib.parse import quote, unquote, urljoin, urlsplit

from daemon.fetch.addresses import Gate
from daemon.fetch.checksums import checksum_of, find_sums, verify
from daemon.fetch.compression import Damaged, Decompressed, compression_of
from daemon.fetch.order import FetchError, Order, shown
from plugins.sizes import size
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
_COMPRESSED_ENDINGS = {"gz": "gz", "tgz": "gz", "zst": "zst", "tzst": "zst"}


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
        why = f"was not requested: its certificate is not accepted: {error.verify_message}"
    except ssl.SSLError as error:
        why = f"does not speak https: {error.reason or error}"
    except http.client.HTTPException as error:
        why = f"sent an invalid HTTP response: {str(error) or type(error).__name__}"
    except OSError as error:
        if not isinstance(error, ConnectionError) and error.errno not in _UNREACHABLE:
            raise  # the file cannot be written
        why = f"failed with a connection error: {error.strerror or error}"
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
        """Write the file of the order to `into`, which must also be readable. Raises: FetchError, OSError."""
        order, most = self._order, self._order.limits.download_bytes
        accepted = self._checksums()
        codings = self._get(order.url, into, most, "artifact.http_max_size of the agent")
        # a checksum or a header of the job may ask for the bytes as they are sent
        wants_encoded = any(key.lower() == "accept-encoding" for key in order.headers)
        if codings and not wants_encoded and not (accepted and checksum_of(into, accepted[0]) in accepted):
            ending = _path(order.url).rpartition(".")[2].lower()
            expected = _COMPRESSED_ENDINGS.get(order.archive) or _COMPRESSED_ENDINGS.get(ending, "")
            decode(into, codings, expected=expected, limit_bytes=most, url=shown(order.url))
        verify(order, into, accepted)

    def _checksums(self) -> list[str]:
        """The file must have one of these; none: the job gives no checksum."""
        order, url, listing = self._order, self._order.checksum_url, io.BytesIO()
        if not url:
            return [order.checksum] if order.checksum else []
        codings = self._get(url, listing, _SUMS_MAX, "a file with checksums")
        decode(listing, codings, expected="", limit_bytes=_SUMS_MAX, url=shown(url))
        found = find_sums(listing.getvalue(), _path(order.url), order.name)
        if not found:
            expected = "expected a line as sha256sum writes it: HEX  NAME"
            raise FetchError(f"{shown(url)} has no checksum for {order.name}; {expected}")
        return found

    def _get(self, url: str, into: BinaryIO, most: int, limit: str) -> list[str]:
        """Write the body as it is sent. Returns its content codings."""
        asked, ours = url, urlsplit(self._order.url)
        for _ in range(_REDIRECTS_MAX + 1):
            parts = urlsplit(url)
            is_same = (parts.hostname, parts.port) == (ours.hostname, ours.port)
            is_same = is_same and parts.scheme in (ours.scheme, "https")
            with (
                _explained(url, self._order.limits.silence_s),
                closing(self._connection(parts.scheme, parts.hostname or "", parts.port)) as connection,
            ):
                answer = self._ask(connection, url, with_headers=is_same)
                if answer.status not in _REDIRECTS:
                    self._read(answer, asked, url, into, most, limit)
                    return codings_of(answer.getheader("Content-Encoding", ""))
                url = _redirect_target(url, answer)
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
        path = f"{parts.path or '/'}?{parts.query}" if parts.query else parts.path or "/"
        target = quote(path, safe=_PLAIN, errors="surrogateescape")
        for key, value in kept.items():
            # a secret that was read from a file often ends with one, and the error of http.client would quote it
            if set(value) & set("\r\n\0"):
                raise FetchError(f'the value of the header "{key}" contains a line break or a NUL character')
        encoded = {key: value.encode() for key, value in {**own, **kept}.items()}
        connection.request("GET", target, headers=encoded)
        return connection.getresponse()

    def _read(
        self,
        answer: http.client.HTTPResponse,
        asked: str,
        url: str,
        into: BinaryIO,
        most: int,
        limit: str,
    ) -> None:
        by = f" (redirected to {shown(url)})" if url != asked else ""
        wants_part = any(key.lower() == "range" for key in self._order.headers)
        if answer.status not in (200, 203) and not (answer.status == 206 and wants_part):
            raise FetchError(f"{shown(asked)}{by} returned {answer.status} {answer.reason}")
        total, done = answer.length or 0, 0
        if total > most:
            raise FetchError(f"{shown(asked)} has {size(total)}, and {limit} allows {size(most)}")
        while piece := answer.read1(_PIECE):
            done += len(piece)
            if done > most:
                raise FetchError(f"{shown(asked)} has more than {size(most)}, the limit set by {limit}")
            into.write(piece)
            self._progress(done, total)
        if done < total:
            raise FetchError(
                f"{shown(asked)} is not complete: {done} of {total} bytes arrived before the connection closed"
            )


def _redirect_target(url: str, answer: http.client.HTTPResponse) -> str:
    """Raises: FetchError."""
    # http.client reads headers as Latin-1, and servers send raw UTF-8
    location = answer.getheader("Location", "").encode("latin-1").decode(errors="surrogateescape")
    if not location:
        raise FetchError(f"{shown(url)} returned {answer.status} {answer.reason} without a Location header")
    try:
        target = urljoin(url, location)
        parts = urlsplit(target)
        is_valid = parts.port != 0
    except ValueError:
        raise FetchError(f"{shown(url)} redirects to {shown(location)}, which is not a valid URL") from None
    if parts.scheme not in ("http", "https") or not parts.hostname or not is_valid:
        raise FetchError(f"{shown(url)} redirects to {shown(target)}, and only http and https are followed")
    return target


def _path(url: str) -> str:
    return unquote(urlsplit(url).path)


# Undoes the Content-Encoding of a response.
#
# Theory: no encoding is requested, but object stores send a file as it was stored. Some servers also label a .gz or
# .tgz file with `Content-Encoding: gzip` without compressing it again; such a file is kept as it is. Source: RFC 9110,
# 8.4.

_DECODED_PIECE = 1 << 20
_SPOOL = "decoded"
#: other values, such as "utf-8" and "aws-chunked", are common mistakes in the metadata of objects and mean nothing.
_CODINGS = {"gzip": "gz", "x-gzip": "gz", "deflate": "zlib", "zstd": "zst", "br": "", "compress": ""}


def codings_of(header: str) -> list[str]:
    """The compressions that a Content-Encoding header names, in the order in which they were applied."""
    return [word for each in header.lower().split(",") if (word := each.strip()) in _CODINGS]


def decode(file: BinaryIO, codings: list[str], *, expected: str, limit_bytes: int, url: str) -> None:
    """Replace the content of a file with the decoded one. `expected`: the compression that the file itself has.

    Raises: FetchError, OSError.
    """
    for coding in reversed(codings):
        problem = f"{url} was sent with Content-Encoding: {coding}"
        kind = _CODINGS[coding]
        if not kind:
            raise FetchError(f"{problem}, which is not supported; store the file plain or with gzip")
        file.seek(0)
        with open(_SPOOL, "x+b") as decoded:
            os.unlink(_SPOOL)
            stream = Decompressed(file, kind)
            try:
                while piece := stream.read(_DECODED_PIECE):
                    if not decoded.tell() and kind == expected != compression_of(piece):
                        return
                    decoded.write(piece)
                    if decoded.tell() > limit_bytes:
                        raise FetchError(
                            f"{problem}, and exceeds the limit of {size(limit_bytes)} when decoded"
                        )
            except Damaged as error:
                raise FetchError(f"{problem}, but {error}") from None
            decoded.seek(0)
            file.seek(0)
            file.truncate()
            shutil.copyfileobj(decoded, file, _DECODED_PIECE)
