"""Reads images from files: an archive of `docker save`, or an OCI layout.

Limits: a manifest or a config has at most 4 MiB, an index is at most 4 deep, and an archive has at most 64 manifests.
Tags are ignored. Nothing is extracted by its name, so an archive cannot write anywhere.
"""

import hashlib
import json
import tarfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import IO, Any, BinaryIO, cast

import msgspec

from daemon.fetch.compression import CORRUPT, Damaged, Decompressed, compression_of
from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import CONFIG_BYTES_MAX, Blob
from plugins.docker_driver.content import facts_of
from plugins.images import ImageFacts

#: opens a file of an image by its path; None: there is none.
Opener = Callable[[str], IO[bytes] | None]

_DEPTH_MAX = 4
_MANIFESTS_MAX = 64
_PIECE_BYTES = 1 << 20
_UNREADABLE = (Damaged, tarfile.TarError, EOFError, OSError, RecursionError, *CORRUPT)


class BadArchive(InvalidInput):
    def __init__(self, why: object) -> None:
        super().__init__(f"the image's archive is incomplete or damaged ({why}); save the image again")


class _Platform(msgspec.Struct):
    architecture: str = ""


class _Descriptor(msgspec.Struct):
    digest: str
    platform: _Platform | None = None

    @property
    def path(self) -> str:
        return blob_path(self.digest)


class Manifest(msgspec.Struct):
    """The manifest of an image, or an index."""

    manifests: list[_Descriptor] = []
    config: _Descriptor | None = None
    layers: list[_Descriptor] = []


class _ClassicEntry(msgspec.Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None


class _RootFS(msgspec.Struct):
    diff_ids: list[str] | None = None


class _Settings(msgspec.Struct, rename="pascal"):
    """The types that `facts_of` relies on."""

    healthcheck: dict[str, Any] | None = None
    volumes: dict[str, Any] | None = None


class _Step(msgspec.Struct):
    created_by: str = ""


class _Config(msgspec.Struct):
    architecture: str = ""
    os: str = ""
    rootfs: _RootFS | None = None
    config: _Settings | None = None
    history: list[_Step] | None = None


@dataclass(frozen=True)
class SavedImage:
    """An image for one architecture. `layers`: the digest of each uncompressed layer, and the path of its file."""

    facts: ImageFacts
    config: bytes
    layers: tuple[tuple[str, str], ...]
    opener: Opener

    @property
    def history(self) -> list[str]:
        """The instructions that have made it."""
        return [step.created_by for step in _decode(self.config, _Config).history or ()]

    def has_layer(self, digest: str) -> bool:
        return _exists(self.opener, dict(self.layers)[digest])

    @contextmanager
    def open_layer(self, digest: str) -> Iterator[IO[bytes]]:
        """Its uncompressed content. Raises: BadArchive."""
        path = dict(self.layers)[digest]
        try:
            if (file := self.opener(path)) is None:
                raise BadArchive(f"it lacks the layer {digest}")
            with file:
                kind = compression_of(file.read(16))
                file.seek(0)
                yield cast(IO[bytes], Decompressed(cast(BinaryIO, file), kind)) if kind else file
        except _UNREADABLE as error:
            raise BadArchive(error) from None

    def measure_layer(self, digest: str) -> Blob:
        """Raises BadArchive, unless the layer has that digest."""
        hasher = hashlib.sha256()
        size = 0
        with self.open_layer(digest) as file:
            while piece := file.read(_PIECE_BYTES):
                hasher.update(piece)
                size += len(piece)
        if f"sha256:{hasher.hexdigest()}" != digest:
            raise BadArchive(f"the layer {digest} has another digest")
        return Blob(digest=digest, size=size)


def blob_path(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


@contextmanager
def read_archive(file: IO[bytes]) -> Iterator[list[SavedImage]]:
    """The Linux images in a file that can seek. Raises: BadArchive."""
    try:
        archive = tarfile.open(fileobj=file)  # noqa: SIM115 - errors of the caller's block must pass
        members = {member.name.removeprefix("./"): member for member in archive.getmembers()}
    except (*_UNREADABLE, ValueError) as error:
        raise BadArchive(str(error).splitlines()[0].rstrip(":")) from None

    def opener(path: str) -> IO[bytes] | None:
        try:
            return archive.extractfile(members[path])
        except KeyError:
            return None

    with archive:
        yield _images_of_layout(opener) if "index.json" in members else _images_of_classic(opener)


def _images_of_classic(opener: Opener) -> list[SavedImage]:
    entries = _decode(_read(opener, "manifest.json"), list[_ClassicEntry])[:_MANIFESTS_MAX]
    images = (read_image(opener, entry.config, entry.layers or []) for entry in entries)
    return list(filter(None, images))


def _images_of_layout(opener: Opener) -> list[SavedImage]:
    images = []
    for manifest in image_manifests(opener, "index.json"):
        assert manifest.config is not None
        images.append(read_image(opener, manifest.config.path, [layer.path for layer in manifest.layers]))
    return list(filter(None, images))


def image_manifests(opener: Opener, path: str, arch: str = "") -> list[Manifest]:
    """The manifests at or below a path. A saved index may lack some of its platforms. Raises: BadArchive."""
    manifests = []
    pending = [(path, 0)]
    for path, depth in pending:
        manifest: Manifest = _decode(_read(opener, path), Manifest)
        if manifest.config is not None:
            manifests.append(manifest)
        for child in manifest.manifests:
            is_other = bool(arch) and child.platform is not None and child.platform.architecture != arch
            if not is_other and _exists(opener, child.path) and (child.path, depth + 1) not in pending:
                pending.append((child.path, depth + 1))
        if depth > _DEPTH_MAX or len(pending) > _MANIFESTS_MAX:
            raise BadArchive("it has too many manifests")
    return manifests


def read_image(opener: Opener, config_path: str, layer_paths: list[str]) -> SavedImage | None:
    """None for what is no Linux image, such as a provenance record. Raises: BadArchive."""
    data = _read(opener, config_path)
    config: _Config = _decode(data, _Config)
    if config.os != "linux":
        return None
    digests = (config.rootfs and config.rootfs.diff_ids) or []
    if len(digests) != len(layer_paths):
        raise BadArchive("its manifest and its config list different layers")
    facts = facts_of(config.architecture, digests, json.loads(data).get("config") or {})
    return SavedImage(facts, data, tuple(zip(digests, layer_paths, strict=True)), opener)


def _exists(opener: Opener, path: str) -> bool:
    try:
        if (file := opener(path)) is not None:
            file.close()
    except _UNREADABLE as error:
        raise BadArchive(error) from None
    return file is not None


def _read(opener: Opener, path: str) -> bytes:
    try:
        if (file := opener(path)) is None:
            raise BadArchive(f"it lacks {path[:100]!r}")
        with file:
            data = file.read(CONFIG_BYTES_MAX + 1)
    except _UNREADABLE as error:
        raise BadArchive(error) from None
    if len(data) > CONFIG_BYTES_MAX:
        raise BadArchive(f"{path[:100]!r} has more than {CONFIG_BYTES_MAX >> 20} MiB")
    if path.startswith("blobs/sha256/") and not path.endswith(hashlib.sha256(data).hexdigest()):
        raise BadArchive(f"{path[:100]!r} has another digest")
    return data


def _decode(data: bytes, kind: Any) -> Any:
    try:
        return msgspec.json.decode(data.decode(), type=kind)
    except (ValueError, RecursionError) as error:
        raise BadArchive(error) from None
