"""Sends a folder to the servers, and fetches a result."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import IO, Any, TypeVar

from ._folders.parts import File, Part, read_parts
from .connection import Connection, Scope, at_once
from .errors import EncampError

_PIECE_BYTES = 1 << 20
#: of larger things, one at a time fills a slow line.
SMALL_BYTES = 64 << 10
#: so many small things share a request.
_TOGETHER = 32

_T = TypeVar("_T")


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
    small = [part for part in missing if part.size <= SMALL_BYTES]
    at_once(partial(_send_small, connection, scope), _bundles(small))
    for part in missing:
        if part.size > SMALL_BYTES:
            _send(connection, scope, part)
    manifest = {"Kind": "folder", "Name": name, "JobID": job_id, "Parts": blobs}
    return str(connection.request("PUT", "/v1/encamp/uploads", scope, json=manifest).json()["ID"])


def _bundles(things: Sequence[_T]) -> list[Sequence[_T]]:
    return [things[start : start + _TOGETHER] for start in range(0, len(things), _TOGETHER)]


def _send_small(connection: Connection, scope: Scope, parts: Sequence[Part]) -> None:
    blobs = []
    for part in parts:
        with part.open() as file:
            blobs.append({"Digest": part.digest, "Data": base64.b64encode(file.read()).decode()})
    connection.request("PUT", "/v1/encamp/blobs/small", scope, json={"Blobs": blobs})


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


def download_small(
    connection: Connection, scope: Scope, results: Sequence[Mapping[str, Any]]
) -> dict[str, bytes]:
    """By allocation, the small results that arrive intact at the first try. `download` tells about the others."""

    def ask(alloc_ids: Sequence[str]) -> Mapping[str, str]:
        query = {"allocations": ",".join(alloc_ids)}
        with suppress(EncampError):
            return dict(
                connection.request("GET", "/v1/encamp/results", scope, query=query, patience_s=0).json()
            )
        return {}

    digests = {each["AllocID"]: each["Digest"] for each in results if each["SizeBytes"] <= SMALL_BYTES}
    responses = at_once(ask, _bundles(list(digests)))
    archives = {id_: base64.b64decode(data) for response in responses for id_, data in response.items()}
    return {
        id_: archive
        for id_, archive in archives.items()
        if f"sha256:{hashlib.sha256(archive).hexdigest()}" == digests.get(id_)
    }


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
