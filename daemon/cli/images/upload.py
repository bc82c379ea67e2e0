"""Uploads an image to the cluster: the layers that its namespace lacks, and then its manifest."""

import io
from collections.abc import Callable, Sequence
from contextlib import suppress

from daemon.cli.connection.session import Session
from daemon.cli.images.export import Exports, LocalImage
from daemon.cli.images.saved import SavedImage
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, size
from daemon.cli.uploads import transfer
from daemon.model.errors import EncampError, NotFound, PermissionDenied
from daemon.model.storage.upload import Blob, ImageVariant, Upload, UploadKind, digest_of

#: is given an image, and those of its layers that would be sent. It raises to refuse them.
Check = Callable[[SavedImage, list[str]], None]


def _export(image: LocalImage, exports: Exports, present: dict[str, Blob]) -> SavedImage:
    present_bytes = sum(present[digest].size for digest in image.layers if digest in present)
    wanted = {*image.layers} - present.keys()
    return exports.of(image, wanted, may_push=not image.is_quicker_to_save(present_bytes))


class ImageUploader:
    """For one namespace, that of the session. `meanwhile` is called after each piece."""

    def __init__(
        self,
        session: Session,
        meanwhile: Callable[[], None] = lambda: None,
        check: Check = lambda image, layers: None,
    ) -> None:
        self._session = session
        self._meanwhile = meanwhile
        self._check = check

    def is_complete(self, upload_id: str) -> bool:
        """Whether the cluster still has all of an earlier upload."""
        with suppress(NotFound, PermissionDenied):
            return not transfer.survey(self._session, transfer.find(self._session, upload_id).blobs).missing
        return False

    def from_engine(self, images: Sequence[LocalImage], exports: Exports, name: str, job_id: str) -> Upload:
        """`images`: one for each architecture. Raises: EncampError."""
        present = self._present([digest for image in images for digest in image.layers])
        with self._session.console.patience(clean(f"your engine to export {name}")):
            variants = {image.facts.content: _export(image, exports, present) for image in images}
        return self._upload(variants, present, name, job_id)

    def from_archive(self, images: Sequence[SavedImage], name: str) -> Upload:
        """Raises: EncampError."""
        present = self._present([digest for image in images for digest, _ in image.layers])
        return self._upload({image.facts.content: image for image in images}, present, name, "")

    def _present(self, digests: list[str]) -> dict[str, Blob]:
        return transfer.survey(self._session, [Blob(digest=digest, size=0) for digest in digests]).present

    def _upload(
        self, images: dict[str, SavedImage], present: dict[str, Blob], name: str, job_id: str
    ) -> Upload:
        """`images`: by their content. All is read and checked before anything is sent."""
        blobs = dict(present)
        variants = []
        for content, image in images.items():
            for digest, _ in image.layers:
                blobs[digest] = blobs.get(digest) or image.measure_layer(digest)
            self._check(image, [digest for digest, _ in image.layers if digest not in present])
            config = Blob(digest=digest_of(image.config), size=len(image.config))
            layers = tuple(blobs[digest] for digest, _ in image.layers)
            variants.append(
                ImageVariant(arch=image.facts.arch, content=content, config=config, layers=layers)
            )
        volumes = sorted({path for image in images.values() for path in image.facts.volumes})
        upload = Upload(
            kind=UploadKind.IMAGE, name=name, job_id=job_id, variants=tuple(variants), volumes=tuple(volumes)
        )
        missing = transfer.survey(self._session, upload.blobs).missing
        sent_bytes = self._send(missing, list(images.values()), name)
        try:
            stored = transfer.commit(self._session, upload)
        except EncampError as error:
            lost = [blob for blob in upload.blobs if blob.digest in transfer.lost_digests(error)]
            if not lost or any(blob.digest in present for blob in lost):
                raise
            sent_bytes += self._send(lost, list(images.values()), name)
            stored = transfer.commit(self._session, upload)
        self._session.console.progress(
            [clean(f"==> Uploaded the image {name}: sent {size(sent_bytes)} for {size(stored.size)}")]
        )
        return stored

    def _send(self, blobs: Sequence[Blob], images: list[SavedImage], name: str) -> int:
        """Returns how many bytes have travelled."""
        total_bytes = sum(blob.size for blob in blobs)
        done_bytes = 0
        sent_bytes = 0
        with Meter() as meter:

            def progress(blob_bytes: int) -> None:
                self._meanwhile()
                at_bytes = done_bytes + blob_bytes
                meter.show(
                    clean(f"Uploading {name}: {size(at_bytes)} of {size(total_bytes)}"), at_bytes, total_bytes
                )

            for blob in blobs:
                sent_bytes += self._send_one(blob, images, progress)
                done_bytes += blob.size
        return sent_bytes

    def _send_one(self, blob: Blob, images: list[SavedImage], progress: transfer.Progress) -> int:
        for image in images:
            if digest_of(image.config) == blob.digest:
                return transfer.send(self._session, blob, io.BytesIO(image.config), progress)
        owner = next(image for image in images if blob.digest in dict(image.layers))
        with owner.open_layer(blob.digest) as file:
            return transfer.send(self._session, blob, file, progress)
