"""The part of a registry to which `docker push` writes, on the loopback interface, for the length of one upload.

Theory: it says that it has every blob but those that it is told to want, so the engine sends only these. Only the
engine knows the random name of its one repository. What arrives is checked by its reader, against the image's digests.
Source: the OCI Distribution Specification, "Push".
"""

import hashlib
import re
import secrets
import socket
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import IO, Any

from daemon.cli.images.saved import blob_path

_IDLE_S = 120.0
_PIECE_BYTES = 1 << 20
_LINE_BYTES_MAX = 256
_TLS_HANDSHAKE = b"\x16"
_DIGEST = r"sha256(?::|%3A)(?P<hex>[0-9a-f]{64})"


class Receiver(ThreadingHTTPServer):
    """Writes what it gets into an OCI layout in `folder`."""

    daemon_threads = True

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.folder = folder
        self.repository = f"encamp-{secrets.token_hex(16)}"
        #: the digests that the engine is to send.
        self.wanted: set[str] = set()
        #: the path of the manifest that has the tag.
        self.tagged = ""
        self.is_reached = threading.Event()
        (folder / blob_path("sha256:")).mkdir(parents=True)

    def server_bind(self) -> None:
        """Without the base class's look-up of the host's name, which can take seconds."""
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """The engine reports a push that has failed."""

    @property
    def image_name(self) -> str:
        return f"127.0.0.1:{self.server_address[1]}/{self.repository}:image"

    def open_file(self, path: str) -> IO[bytes] | None:
        is_blob = re.fullmatch("blobs/sha256/[0-9a-f]{64}", path)
        return (self.folder / path).open("rb") if is_blob and (self.folder / path).exists() else None


class _Handler(BaseHTTPRequestHandler):
    server: Receiver
    timeout = _IDLE_S

    def handle(self) -> None:
        """An engine tries TLS first, and turns to HTTP only if the reply begins like one of HTTP."""
        if self.connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE:
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            # to close with unread bytes would reset the connection, and lose the reply
            self.rfile.read(_PIECE_BYTES)
        else:
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        """It prints nothing."""

    def _below(self, pattern: str) -> re.Match[str] | None:
        return re.fullmatch(f"/v2/{self.server.repository}/{pattern}", self.path)

    def _respond(self, status: int, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content_Length": "0", **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()

    def do_GET(self) -> None:
        if self.path == "/v2/":
            self.server.is_reached.set()
        self._respond(200 if self.path == "/v2/" else 404, Docker_Distribution_API_Version="registry/2.0")

    def do_HEAD(self) -> None:
        if self._below(".*"):
            self.server.is_reached.set()
        blob = self._below(f"blobs/{_DIGEST}")
        digest = f"sha256:{blob['hex']}" if blob else ""
        if not digest or digest in self.server.wanted:
            self._respond(404)
        else:
            self._respond(200, Docker_Content_Digest=digest, Content_Type="application/octet-stream")

    def do_POST(self) -> None:
        if not self._below(r"blobs/uploads/(\?.*)?"):
            self._respond(404)
            return
        self._continue_upload(secrets.token_hex(8), 0)

    def _continue_upload(self, upload_id: str, size: int) -> None:
        location = f"/v2/{self.server.repository}/blobs/uploads/{upload_id}"
        self._respond(202, Location=location, Docker_Upload_UUID=upload_id, Range=f"0-{max(size - 1, 0)}")

    def do_PATCH(self) -> None:
        if upload := self._below("blobs/uploads/(?P<id>[0-9a-f]{16})"):
            self._continue_upload(upload["id"], self._append(upload["id"]).stat().st_size)
        else:
            self._respond(404)

    def do_PUT(self) -> None:
        if upload := self._below(rf"blobs/uploads/(?P<id>[0-9a-f]{{16}})\?digest={_DIGEST}"):
            self._finish(self._append(upload["id"]), f"sha256:{upload['hex']}")
        elif manifest := self._below("manifests/(?P<reference>.+)"):
            file = self._append(secrets.token_hex(8))
            with file.open("rb") as content:
                digest = f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}"
            if manifest["reference"] == "image":
                self.server.tagged = blob_path(digest)
            self._finish(file, digest)
        else:
            self._respond(404)

    def _finish(self, file: Path, digest: str) -> None:
        file.replace(self.server.folder / blob_path(digest))
        self.server.wanted.discard(digest)
        location = f"/v2/{self.server.repository}/blobs/{digest}"
        self._respond(201, Location=location, Docker_Content_Digest=digest)

    def _append(self, upload_id: str) -> Path:
        path = self.server.folder / upload_id
        with path.open("ab") as file:
            file.writelines(self._body())
        return path

    def _body(self) -> Iterator[bytes]:
        """Raises: ValueError, EOFError."""
        if "chunked" not in self.headers.get("Transfer-Encoding", ""):
            yield from self._exactly(int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(_LINE_BYTES_MAX), 16):
            yield from self._exactly(size)
            self.rfile.readline(_LINE_BYTES_MAX)
        self.rfile.readline(_LINE_BYTES_MAX)

    def _exactly(self, size: int) -> Iterator[bytes]:
        while size > 0:
            if not (piece := self.rfile.read(min(size, _PIECE_BYTES))):
                raise EOFError
            size -= len(piece)
            yield piece
