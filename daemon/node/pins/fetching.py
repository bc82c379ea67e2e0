"""Loads an uploaded image into this node's engine, straight from the servers."""

import platform
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import suppress
from typing import Any

from daemon.model.alloc import Allocation
from daemon.model.releases.pins import ImagePin
from daemon.node.drivers.images import RemoteImageStore
from daemon.node.uploads.reader import UploadReader, UploadUnreadable
from plugins.driver import DriverError
from plugins.fingerprint.cpu import ARCHES
from plugins.images import ImageBlobs, ImageOwner, Report


async def load_upload(
    store: RemoteImageStore,
    uploads: UploadReader,
    alloc: Allocation,
    config: dict[str, Any],
    owner: ImageOwner,
    pin: ImagePin,
    report: Report,
) -> None:
    """Unless the engine has the image. `alloc`: one that entitles the node to it. Raises: DriverError, TimeoutError."""
    if await store.has(config, pin.for_driver(owner)):
        return
    report(f"Downloading image {pin.image} ({pin.short}) from the servers")
    readers: list[AsyncGenerator[bytes]] = []
    try:
        upload = await uploads.manifest(alloc, pin.upload)
        arch = ARCHES.get(platform.machine(), platform.machine())
        variant = next((variant for variant in upload.variants if variant.arch == arch), None)
        if variant is None:
            raise DriverError(
                f"the image {pin.image} was not uploaded for {arch}, the architecture of this node"
            )
        by_digest = {blob.digest: blob for blob in upload.blobs}

        def read(digest: str) -> AsyncIterator[bytes]:
            readers.append(uploads.read(alloc, pin.upload, by_digest[digest]))
            return readers[-1]

        blobs = ImageBlobs(
            content=variant.content,
            config=(variant.config.digest, variant.config.size),
            layers=tuple((layer.digest, layer.size) for layer in variant.layers),
        )
        await store.load(pin.image, owner, blobs, read)
    except UploadUnreadable as error:
        raise DriverError(f"image {pin.image}: {error.message}", recoverable=error.is_recoverable) from error
    finally:
        for reader in readers:
            # one that is being cancelled ends by itself
            with suppress(RuntimeError):
                await reader.aclose()
