"""Sends a folder to the servers, and fetches a result."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from typing import IO, Any

from ._folders.parts import Part, read_parts
from ._folders.selection import project_files
from .connection import Connection
from .errors import EncampError
from .model import Job

_PIECE_BYTES = 1 << 20


def upload_folder(connection: Connection, job: Job, folder: str, inputs: Collection[str], output: str) -> str:
    """Returns the id of the upload. Raises: EncampError, FolderError, OSError."""
    parts = read_parts(project_files(folder, inputs, output))
    blobs = [{"Digest": part.digest, "Size": part.size} for part in parts]
    survey = connection.request("PUT", "/v1/encamp/blobs", job.namespace, json={"Blobs": blobs})
    present = set(survey.json()["Present"] or ())
    for part in parts:
        if part.digest not in present:
            _send(connection, job.namespace, part)
            present.add(part.digest)
    manifest = {"Kind": "folder", "Name": job.id, "JobID": job.id, "Parts": blobs}
    return str(connection.request("PUT", "/v1/encamp/uploads", job.namespace, json=manifest).json()["ID"])


def _send(connection: Connection, namespace: str, part: Part) -> None:
    """The servers say where the next piece must begin: they may have more already, or have lost some."""
    offset = 0
    while offset < part.size:
        with part.open() as file:
            position = 0
            while position <= offset < part.size:
                content = file.read(min(_PIECE_BYTES, offset - position) or _PIECE_BYTES)
                if position == offset:
                    query = {"digest": part.digest, "size": part.size, "offset": offset}
                    path = "/v1/encamp/blob"
                    offset = connection.request("PUT", path, namespace, query=query, content=content).json()[
                        "Offset"
                    ]
                position += len(content)


def download(
    connection: Connection, namespace: str, result: Mapping[str, Any], file: IO[bytes], patience_s: float
) -> None:
    """After wrong bytes, the server replaces its copy. Raises: EncampError, OSError."""
    path = f"/v1/encamp/allocation/{result['AllocID']}/result"
    for is_suspect in (False, True):
        file.seek(0)
        hasher = hashlib.sha256()
        for offset in range(0, result["SizeBytes"], _PIECE_BYTES):
            query = {"offset": offset, "is_suspect": is_suspect}
            content = connection.request("GET", path, namespace, query=query, patience_s=patience_s).content
            hasher.update(content)
            file.write(content)
        if f"sha256:{hasher.hexdigest()}" == result["Digest"]:
            file.seek(0)
            return
    raise EncampError(f"the servers have only a damaged copy of the result of {result['Input']!r}")
