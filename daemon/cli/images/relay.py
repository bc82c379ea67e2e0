"""Copies an uploaded image from one namespace or cluster to another, through the command."""

import io
from collections.abc import Buffer

from msgspec.structs import replace

from daemon.api.uploads import UPLOAD_READ
from daemon.cli.connection.session import Session
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, size
from daemon.cli.uploads import transfer
from daemon.model.storage.upload import Blob
from daemon.rpc.pieces import READ_BYTES, unpack


class _StoredBlob(io.RawIOBase):
    """A blob on the servers, as a file."""

    def __init__(self, session: Session, upload_id: str, blob: Blob) -> None:
        self._session = session
        self._request = {"id": upload_id, "digest": blob.digest}
        self._offset = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._offset

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._offset = offset + (self._offset if whence == io.SEEK_CUR else 0)
        return self._offset

    def readinto(self, buffer: Buffer) -> int:
        piece = transfer.call(self._session, UPLOAD_READ, offset=self._offset, **self._request).data
        view = memoryview(buffer)
        content = unpack(piece, READ_BYTES)[: len(view)]
        view[: len(content)] = content
        self._offset += len(content)
        return len(content)


def copy_upload(source: Session, target: Session, upload_id: str, name: str, job_id: str) -> None:
    """Only the blobs that the target lacks travel, and the upload keeps its id. Raises: EncampError."""
    upload = transfer.find(source, upload_id)
    missing = transfer.survey(target, upload.blobs).missing
    with Meter() as meter:
        for number, blob in enumerate(missing, 1):
            meter.show(clean(f"Copying {name}: layer {number} of {len(missing)}, {size(blob.size)}"))
            with io.BufferedReader(_StoredBlob(source, upload_id, blob), READ_BYTES) as file:
                transfer.send(target, blob, file)
    transfer.commit(target, replace(upload, name=name, job_id=job_id))
