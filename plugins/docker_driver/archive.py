"""Gives an uploaded image to an engine, as an archive that is made on the way.

Theory: the archive has an index for the containerd image store, and a manifest for the classic store and Podman. Its
only tag is ours. All of them accept an archive without the layers that they have, which is what makes a small change
fast.
"""

import hashlib
import json
import tarfile
from collections.abc import AsyncIterator
from typing import Any

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError, Upload, line_error
from plugins.images import ImageBlobs, ReadBlob

_MEDIA_TYPE = "application/vnd.oci.image."
_END = bytes(2 * tarfile.BLOCKSIZE)


async def load(engine: Engine, blobs: ImageBlobs, tag: str, read: ReadBlob, known_layers: int) -> None:
    """`known_layers`: so many of the first layers are left out. Raises: EngineError, EngineDown; what `read` raises."""
    files = _descriptions(blobs, tag)
    sent = dict((blobs.config, *blobs.layers[known_layers:]))
    start = b"".join(_header(name, len(data)) + data + _padding(len(data)) for name, data in files.items())
    size = len(start) + len(_END)
    size += sum(len(_header(_path(digest), n)) + n + len(_padding(n)) for digest, n in sent.items())

    async def pieces() -> AsyncIterator[bytes]:
        yield start
        for digest, blob_size in sent.items():
            yield _header(_path(digest), blob_size)
            async for piece in read(digest):
                yield piece
            yield _padding(blob_size)
        yield _END

    body = Upload("application/x-tar", size, pieces())
    async with engine.stream(
        "POST", "/images/load", query={"quiet": 1}, body=body, answer_timeout_s=None
    ) as stream:
        async for line in stream.json_lines():
            # the containerd store reports a layer that it could not unpack as ordinary output
            output = str(line.get("stream", "")).strip()
            problem = line_error(line) or ("" if output.startswith("Loaded image") else output)
            if problem:
                raise EngineError(problem, status=500, recoverable=True)


def _descriptions(blobs: ImageBlobs, tag: str) -> dict[str, bytes]:
    """The files that are no blobs of the upload, by their paths."""
    manifest = _json(
        {
            "schemaVersion": 2,
            "mediaType": f"{_MEDIA_TYPE}manifest.v1+json",
            "config": _descriptor("config.v1+json", *blobs.config),
            "layers": [_descriptor("layer.v1.tar", *layer) for layer in blobs.layers],
        }
    )
    digest = f"sha256:{hashlib.sha256(manifest).hexdigest()}"
    names = {"io.containerd.image.name": tag, "org.opencontainers.image.ref.name": tag}
    entry = _descriptor("manifest.v1+json", digest, len(manifest)) | {"annotations": names}
    classic = {
        "Config": _path(blobs.config[0]),
        "RepoTags": [tag],
        "Layers": [_path(layer) for layer, _ in blobs.layers],
    }
    return {
        "oci-layout": _json({"imageLayoutVersion": "1.0.0"}),
        "index.json": _json({"schemaVersion": 2, "manifests": [entry]}),
        "manifest.json": _json([classic]),
        _path(digest): manifest,
    }


def _descriptor(kind: str, digest: str, size: int) -> dict[str, Any]:
    return {"mediaType": _MEDIA_TYPE + kind, "digest": digest, "size": size}


def _json(value: object) -> bytes:
    return json.dumps(value).encode()


def _path(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


def _header(name: str, size: int) -> bytes:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry.tobuf(tarfile.GNU_FORMAT)


def _padding(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)
