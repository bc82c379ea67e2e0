"""Uploads: images and folders that the servers keep for a namespace. Pure.

Theory: an upload is a manifest in the state. Its content is blobs: files on the servers, named by their digest. The
manifest lists all of its blobs, so the state alone says which files a server must have.
"""

import hashlib
import re
from enum import StrEnum
lazy import json

import msgspec

from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import InvalidInput
lazy from daemon.model.job import Job

#: how long an upload stays that nothing names, and a blob that belongs to no upload yet.
GRACE_S = 24 * 3600
GRACE_NS = GRACE_S * NS_PER_S
#: in one upload, which keeps its log entry below 100 KB.
BLOBS_MAX = 1024
BLOB_BYTES_MAX = 1 << 40
#: an image's config is read into memory.
CONFIG_BYTES_MAX = 4 << 20
_VARIANTS_MAX = 16
_VOLUMES_MAX = 64
_TEXT_MAX = 512
_DIGEST = r"sha256:[0-9a-f]{64}"


class UploadKind(StrEnum):
    IMAGE = "image"
    FOLDER = "folder"


class Blob(Wire, frozen=True, kw_only=True):
    """Both fields describe the uncompressed content. `digest`: "sha256:" and 64 hex digits."""

    digest: str
    size: int


class TaskResult(Wire, frozen=True, kw_only=True):
    """The output of one allocation: a tar archive, which no other result shares. It goes with its allocation."""

    alloc_id: str
    namespace: str
    blob: Blob


class ImageVariant(Wire, frozen=True, kw_only=True):
    """An image for one architecture."""

    #: as in `attr.cpu.arch`.
    arch: str
    #: see `ImagePin.contents`.
    content: str
    config: Blob
    layers: tuple[Blob, ...] = ()


class Upload(Wire, frozen=True, kw_only=True):
    """The client gives `kind`, `name`, `job_id` and the content; the servers set the rest."""

    namespace: str = ""
    #: see `content_id`.
    id: str = ""
    kind: UploadKind
    #: under which, and for which job, it was last uploaded.
    name: str = ""
    job_id: str = ""
    #: the content of an image, and the paths that it declares with VOLUME.
    variants: tuple[ImageVariant, ...] = ()
    volumes: tuple[str, ...] = ()
    #: the content of a folder. Joined, they are a tar archive.
    parts: tuple[Blob, ...] = ()
    #: the recent names, each with the index at which it was last given.
    names: dict[str, int] = {}
    #: the recent jobs for which it was uploaded.
    job_ids: tuple[str, ...] = ()
    #: key of a backup repository -> the times of day of the first and the last snapshot that need it.
    snapshots: dict[str, tuple[int, int]] = {}
    #: since when nothing names it; 0: something did at the last collection.
    unused_since_ns: int = 0
    #: of the first and the last time that it was uploaded.
    create_time_ns: int = 0
    modify_time_ns: int = 0
    create_index: int = 0
    modify_index: int = 0

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.id

    @property
    def blobs(self) -> tuple[Blob, ...]:
        """All of them, each once."""
        of_image = [blob for variant in self.variants for blob in (variant.config, *variant.layers)]
        return tuple(dict.fromkeys([*of_image, *self.parts]))

    @property
    def size(self) -> int:
        return sum(blob.size for blob in self.blobs)

    @property
    def label(self) -> str:
        """For messages."""
        return f"{self.name} ({short_id(self.id)})" if self.name else short_id(self.id)


def short_id(upload_id: str) -> str:
    return upload_id[:12]


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def content_id(upload: Upload) -> str:
    """64 hex digits, which depend on the content alone."""
    variants = [
        (variant.arch, variant.content, variant.config.digest, [layer.digest for layer in variant.layers])
        for variant in sorted(upload.variants, key=lambda variant: variant.arch)
    ]
    parts = [part.digest for part in upload.parts]
    described = msgspec.json.encode([upload.kind, variants, sorted(upload.volumes), parts])
    return hashlib.sha256(described).hexdigest()


def uploads_of(job: Job) -> dict[str, str]:
    """The ids of the uploads that one version of a job names, each with what the job calls it."""
    named = {}
    for group in job.task_groups:
        for task in group.tasks:
            if task.image_pin is not None and task.image_pin.upload:
                named[task.image_pin.upload] = task.image_pin.image
            for artifact in task.artifacts:
                if artifact.upload and artifact.is_folder:
                    named[artifact.upload] = artifact.source
            if task.workspace is not None and task.workspace.upload:
                named[task.workspace.upload] = task.workspace.source
    return named


def check_blob(blob: Blob) -> None:
    """Raises: InvalidInput."""
    if not re.fullmatch(_DIGEST, blob.digest):
        raise InvalidInput(f"{blob.digest[:80]!r} is not a digest: expected sha256: and 64 hex digits")
    if not 0 <= blob.size <= BLOB_BYTES_MAX:
        raise InvalidInput(f"the size of blob {blob.digest} must be between 0 and {BLOB_BYTES_MAX} bytes")


def check_upload(upload: Upload) -> None:
    """Check what a client has given. Raises: InvalidInput."""
    architectures = [variant.arch for variant in upload.variants]
    if upload.kind is UploadKind.IMAGE:
        if upload.parts or not 1 <= len(architectures) <= _VARIANTS_MAX:
            raise InvalidInput(f"an image has 1 to {_VARIANTS_MAX} architectures, and no parts of a folder")
    elif upload.variants or upload.volumes or not upload.parts:
        raise InvalidInput("a folder has at least one part, and nothing of an image")
    if "" in architectures or len(set(architectures)) < len(architectures):
        raise InvalidInput("each variant of an image needs an architecture of its own")
    if len(upload.volumes) > _VOLUMES_MAX:
        raise InvalidInput(f"an image may declare at most {_VOLUMES_MAX} volumes")
    contents = [variant.content for variant in upload.variants]
    for text in (upload.name, upload.job_id, *upload.volumes, *architectures, *contents):
        if len(text) > _TEXT_MAX or not text.isprintable():
            raise InvalidInput(f"{text[:80]!r} must have at most {_TEXT_MAX} characters, all printable")
    listed = len(upload.parts) + sum(1 + len(variant.layers) for variant in upload.variants)
    if listed > BLOBS_MAX:
        raise InvalidInput(f"an upload may have at most {BLOBS_MAX} layers or parts; this one has {listed}")
    for blob in upload.blobs:
        check_blob(blob)
    if any(variant.config.size > CONFIG_BYTES_MAX for variant in upload.variants):
        raise InvalidInput(f"the config of an image may have at most {CONFIG_BYTES_MAX >> 20} MiB")


class _RootFS(msgspec.Struct):
    diff_ids: list[str] | None = None


class _ImageConfig(msgspec.Struct):
    rootfs: _RootFS


def check_config(variant: ImageVariant, config: bytes) -> None:
    """Raises InvalidInput, unless the config lists exactly the variant's layers.

    An engine does not read a layer that it has already. So a config with other layers could run those of another
    namespace.
    """
    try:
        _check_keys(config)
        listed = msgspec.json.decode(config, type=_ImageConfig).rootfs.diff_ids or []
    except (ValueError, RecursionError) as error:
        raise InvalidInput(f"the config of the {variant.arch} image cannot be read: {error}") from None
    if listed != [layer.digest for layer in variant.layers]:
        raise InvalidInput(
            f"the config of the {variant.arch} image lists other layers than were uploaded; the archive may be "
            "incomplete, so save the image again"
        )


def _check_keys(config: bytes) -> None:
    """Engines match keys without regard to case, and merge those that are repeated. Raises: ValueError."""

    def check(pairs: list[tuple[str, object]]) -> None:
        for decisive in ("rootfs", "diff_ids"):
            spellings = [key for key, _ in pairs if key.casefold() == decisive]
            if len(spellings) > 1:
                raise ValueError(f"it has {decisive} more than once")
            if spellings not in ([], [decisive]):
                raise ValueError(f"it has {spellings[0]} instead of {decisive}")

    json.loads(config.decode(), object_pairs_hook=check)
