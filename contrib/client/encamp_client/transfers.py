"""Sends a folder to the servers, and fetches a result."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import IO, Any

from ._folders.parts import File, Part, read_parts
from .connection import Connection, Scope, at_once
from .errors import EncampError

_PIECE_BYTES = 1 << 20
#: of larger things, one at a time fills a slow line.
SMALL_BYTES = 64 << 10


def upload(connection: Connection, scope: Scope, job_id: str, name: str, files: Iterable[File]) -> str:
    """Returns the id of the upload. Raises: EncampError, FolderError, OSError."""
    parts = read_parts(files)
    try:
        return _store(connection, scope, job_id, name, parts)
    except EncampError as error:
        # the server that had the first parts has failed meanwhile
        if error.cause != "missing_blobs":
            raise
    return _store(connection, scope, job_id, name, parts)


def _store(connection: Connection, scope: Scope, job_id: str, name: str, parts: Sequence[Part]) -> str:
    blobs = [{"Digest": part.digest, "Size": part.size} for part in parts]
    survey = connection.request("PUT", "/v1/encamp/blobs", scope, json={"Blobs": blobs})
    present = set(survey.json()["Present"] or ())
    missing = {part.digest: part for part in parts if part.digest not in present}.values()
    at_once(partial(_send, connection, scope), [part for part in missing if part.size <= SMALL_BYTES])
    for part in missing:
        if part.size > SMALL_BYTES:
            _send(connection, scope, part)
    manifest = {"Kind": "folder", "Name": name, "JobID": job_id, "Parts": blobs}
    return str(connection.request("PUT", "/v1/encamp/uploads", scope, json=manifest).json()["ID"])


def _send(connection: Connection, scope: Scope, part: Part) -> None:
    """The servers say where the next piece must begin: they may have more already, or have lost some."""
    offset = 0
    while offset < part.size:
        # a part can only be read from its start
        with part.open() as file:
            position = 0
            while position <= offset < part.size:
                content = file.read(min(_PIECE_BYTES, offset - position) or _PIECE_BYTES)
                if position == offset:
                    query = {"digest": part.digest, "size": part.size, "offset": offset}
                    answer = connection.request("PUT", "/v1/encamp/blob", scope, query=query, content=content)
                    offset = answer.json()["Offset"]
                position += len(content)


def download(
    connection: Connection, scope: Scope, result: Mapping[str, Any], file: IO[bytes], patience_s: float
) -> None:
    """After wrong bytes, the server replaces its copy. Raises: EncampError, OSError."""
    path = f"/v1/encamp/allocation/{result['AllocID']}/result"
    for is_suspect in (False, True):
        file.seek(0)
        hasher = hashlib.sha256()
        for offset in range(0, result["SizeBytes"], _PIECE_BYTES):
            query = {"offset": offset, "is_suspect": is_suspect}
            content = connection.request("GET", path, scope, query=query, patience_s=patience_s).content
            hasher.update(content)
            file.write(content)
        if f"sha256:{hasher.hexdigest()}" == result["Digest"]:
            file.seek(0)
            return
    raise EncampError("the servers have only a damaged copy")
