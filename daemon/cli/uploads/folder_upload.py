"""The upload of one folder."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cached_property, partial
from itertools import islice

from msgspec.structs import replace

from daemon.cli.connection.session import Session
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean
from daemon.cli.uploads import transfer
from daemon.cli.uploads.known_parts import KnownParts
from daemon.folders import FolderError
from daemon.folders.parts import ENTRIES_MAX, File, Part, artifact_files, read_parts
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
            self._files = list(islice(files, ENTRIES_MAX + 1))
            self._known = KnownParts(self._files)
            if session is not None:
                transfer.SizeLimit(session).require(sum(file.facts.st_size for file in self._files), "it")
            blobs = self._known.recall() or tuple(map(_blob_of, self._parts))
        self._manifest = Upload(kind=UploadKind.FOLDER, parts=blobs)
        self.id = content_id(self._manifest)

    @cached_property
    def _parts(self) -> list[Part]:
        """Raises: FolderError, OSError."""
        parts = read_parts(self._files)
        self._known.remember([_blob_of(part) for part in parts])
        return parts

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
        missing = transfer.survey(session, self._manifest.parts).missing
        if not missing:
            return
        parts = {_blob_of(part): part for part in self._parts}
        if not parts.keys() >= {*missing}:
            raise FolderError("it has changed while it was read; run the command again")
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

            transfer.send_small(
                session, ((blob, _content_of(parts[blob])) for blob in small), partial(progress, 0)
            )
            done_bytes = sum(blob.size for blob in small)
            for blob in large:
                with parts[blob].open() as file:
                    transfer.send(session, blob, file, partial(progress, done_bytes))
                done_bytes += blob.size


def _blob_of(part: Part) -> Blob:
    return Blob(digest=part.digest, size=part.size)


def _content_of(part: Part) -> bytes:
    with part.open() as file:
        return file.read()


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
