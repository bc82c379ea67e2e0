"""A driver's `ImageStore` behind the drivers' thread. Callbacks run on the caller's loop."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Any

from daemon.node.drivers.host import DriverHost
from plugins.images import (
    ImageBlobs,
    ImageFacts,
    ImageOwner,
    ImageStore,
    KeptImage,
    PinnedImage,
    ReadBlob,
    RegistryAnswer,
    Report,
)

_SHORT_S = 120.0
#: the driver has its own, smaller timeouts for a pull.
_DOWNLOAD_S = 3600.0


class RemoteImageStore:
    """Also raises TimeoutError."""

    def __init__(self, host: DriverHost, store: ImageStore) -> None:
        self._host = host
        self._store = store

    async def resolve(
        self, config: dict[str, Any], owner: ImageOwner, policy: str, report: Report
    ) -> ImageFacts:
        work = self._store.resolve(config, owner, policy, _on_this_loop(report))
        return await self._host.call(work, timeout_s=_DOWNLOAD_S)

    async def resolve_running(self, config: dict[str, Any], owner: ImageOwner, task_id: str) -> ImageFacts:
        return await self._host.call(self._store.resolve_running(config, owner, task_id), timeout_s=_SHORT_S)

    async def has(self, config: dict[str, Any], pin: PinnedImage) -> bool:
        return await self._host.call(self._store.has(config, pin), timeout_s=_SHORT_S)

    async def provide(self, config: dict[str, Any], pin: PinnedImage, report: Report) -> None:
        await self._host.call(self._store.provide(config, pin, _on_this_loop(report)), timeout_s=_DOWNLOAD_S)

    async def load(self, name: str, owner: ImageOwner, blobs: ImageBlobs, read: ReadBlob) -> None:
        loop = asyncio.get_running_loop()

        async def next_piece(pieces: AsyncIterator[bytes]) -> bytes | None:
            return await anext(pieces, None)

        async def read_from_this_loop(digest: str) -> AsyncIterator[bytes]:
            pieces = read(digest)
            while True:
                piece = await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(next_piece(pieces), loop))
                if piece is None:
                    return
                yield piece

        await self._host.call(
            self._store.load(name, owner, blobs, read_from_this_loop), timeout_s=_DOWNLOAD_S
        )

    async def ask_registry(self, config: dict[str, Any], digest: str = "") -> RegistryAnswer:
        return await self._host.call(self._store.ask_registry(config, digest), timeout_s=_SHORT_S)

    async def idle(self) -> Sequence[KeptImage]:
        return await self._host.call(self._store.idle(), timeout_s=_SHORT_S)

    async def release(self, images: Sequence[KeptImage]) -> None:
        await self._host.call(self._store.release(images), timeout_s=_DOWNLOAD_S)


def _on_this_loop(report: Report) -> Report:
    loop = asyncio.get_running_loop()

    def relay(message: str) -> None:
        loop.call_soon_threadsafe(report, message)

    return relay
