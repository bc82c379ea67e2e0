"""The upload of one folder."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import islice

from msgspec.structs import replace

from daemon.cli.connection.session import Session
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean
from daemon.cli.uploads import transfer
from daemon.folders import FolderError
from daemon.folders.parts import ENTRIES_MAX, File, artifact_files, read_parts
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.storage.upload import Blob, Upload, UploadKind, content_id
from plugins.sizes import size

#: a new leader may lack parts that the old one has accepted.
_ATTEMPTS = 3


class FolderUpload:
    """`source`: as the job file has it."""

    def __init__(self, source: str, files: Iterable[File], session: Session | None) -> None:
        """Reads the folder, unless `session` knows that it is too large. Raises: EncampError."""
        self._source = source
        #: the env files of an artifact's folder.
        self._left_out: list[str] = []
        with _reading(source):
            listed = list(islice(files, ENTRIES_MAX + 1))
            if session is not None:
                transfer.SizeLimit(session).require(sum(file.facts.st_size for file in listed), "it")
            parts = read_parts(listed)
        blobs = tuple(Blob(digest=part.digest, size=part.size) for part in parts)
        self._parts = dict(zip(blobs, parts, strict=True))
        self._manifest = Upload(kind=UploadKind.FOLDER, parts=blobs)
        self.id = content_id(self._manifest)

    @classmethod
    def of_artifact(cls, source: str, path: str, session: Session | None) -> FolderUpload:
        """Raises: EncampError."""
        with _reading(source):
            files, left_out = artifact_files(path)
        upload = cls(source, files, session)
        upload._left_out = left_out
        return upload

    def send(self, session: Session, job_id: str, meanwhile: Callable[[], None]) -> None:
        """Raises: EncampError."""
        name = job_id if self._source == "." else f"{job_id}/{self._source.removeprefix('./')}"
        manifest = replace(self._manifest, name=name, job_id=job_id)
        if self._left_out:
            example = f"{self._source.rstrip('/')}/{self._left_out[0]}"
            session.console.note(
                clean(
                    f"Not uploaded, because uploads are not encrypted: {', '.join(self._left_out)}. "
                    f'Another artifact with source = "{example}" adds it.'
                )
            )
        for attempt in range(1, _ATTEMPTS + 1):
            try:
                with _reading(self._source):
                    self._send_missing(session, meanwhile)
                transfer.commit(session, manifest)
            except EncampError as error:
                is_lost = transfer.lost_digests(error) or error.details.get("reason") == "rewind"
                if not is_lost or attempt == _ATTEMPTS:
                    raise
            else:
                return

    def _send_missing(self, session: Session, meanwhile: Callable[[], None]) -> None:
        missing = transfer.survey(session, self._parts).missing
        if not missing:
            return
        missing_bytes = sum(blob.size for blob in missing)
        line = f"Uploading {size(missing_bytes)} of the folder {self._source} ({size(self._manifest.size)})"
        session.console.progress([clean(line)])
        small = [blob for blob in missing if blob.size <= transfer.SMALL_BYTES]
        large = [blob for blob in missing if blob.size > transfer.SMALL_BYTES]
        with Meter() as meter:

            def progress(before_bytes: int, more_bytes: int) -> None:
                meanwhile()
                at_bytes = before_bytes + more_bytes
                meter.show(f"{size(at_bytes)} of {size(missing_bytes)}", at_bytes, missing_bytes)

            transfer.send_small(session, map(self._with_content, small), partial(progress, 0))
            done_bytes = sum(blob.size for blob in small)
            for blob in large:
                with self._parts[blob].open() as file:
                    transfer.send(session, blob, file, partial(progress, done_bytes))
                done_bytes += blob.size

    def _with_content(self, blob: Blob) -> tuple[Blob, bytes]:
        with self._parts[blob].open() as file:
            return blob, file.read()


@contextmanager
def _reading(source: str) -> Iterator[None]:
    try:
        yield
    except InvalidInput as error:
        message = f"the folder {source} cannot be uploaded: {error.message}"
        raise InvalidInput(message, **error.details) from None
    except FolderError as error:
        raise InvalidInput(f"the folder {source} cannot be uploaded: {error}") from None
    except OSError as error:
        raise InvalidInput(f"the folder {source} cannot be read: {error}") from None
