"""ClientImage.*: pins and fetches the images of a job that is about to be submitted, and looks up their tags."""

import asyncio
from collections import deque
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.api import pins as api
from daemon.model.base import encode
from daemon.model.errors import EncampError, NotFound
from daemon.model.releases.pins import ImagePin
from daemon.node.drivers.images import RemoteImageStore
from daemon.node.drivers.manager import DriverManager
from daemon.node.pins.fetching import load_upload
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.uploads.reader import UploadReader
from daemon.rpc.dispatch import Call, handles
from plugins.driver import DriverError
from plugins.images import ImageFacts, RegistryAnswer, Report

_PROGRESS_S = 1.0


class ImageEndpoints:
    """`runner_of`: the runner of an allocation, if it is on this node."""

    def __init__(
        self,
        drivers: Callable[[], DriverManager],
        uploads: Callable[[], UploadReader],
        runner_of: Callable[[str], AllocRunner | None],
    ) -> None:
        self._drivers = drivers
        self._uploads = uploads
        self._runner_of = runner_of

    def _store(self, driver: str) -> RemoteImageStore:
        """Raises: DriverError."""
        # a call to an engine that hangs would take a minute to fail
        if problem := self._drivers().problem(driver):
            raise DriverError(problem)
        return self._drivers().get(driver).image_store

    @handles(api.NODE_IMAGE_PREPARE)
    async def prepare(self, request: api.NodeImageRequest, call: Call) -> None:
        """It is a stream, because a pull may take longer than any call."""
        latest: deque[str] = deque(maxlen=1)
        # `result` raises what the work has raised
        async with Scope("image", on_failure=lambda name, error: None) as scope:
            work = scope.spawn(self._outcome(request, latest.append), "prepare")
            while not work.done():
                await asyncio.wait([work], timeout=_PROGRESS_S)
                if latest:
                    await call.stream.send(encode(api.ImageProgress(message=latest.pop())))
            await call.stream.send(encode(work.result()))

    async def _outcome(self, request: api.NodeImageRequest, report: Report) -> api.ImageProgress:
        try:
            return api.ImageProgress(pin=await self._pin(request, report))
        except (DriverError, EncampError, TimeoutError) as error:
            return api.ImageProgress(problem=str(error))

    async def _pin(self, request: api.NodeImageRequest, report: Report) -> ImagePin:
        wish, store = request.wish, self._store(request.driver)
        if wish.pin is not None:
            await self._fetch(store, request, wish.pin, report)
            return wish.pin
        if wish.alloc_id:
            facts = await self._running_image(store, request)
        else:
            facts = await store.resolve(request.config, request.owner, wish.policy, report)
        return ImagePin(
            image=request.config["image"],
            contents={facts.arch: facts.content},
            digest=facts.digest,
            volumes=facts.volumes,
            postgres_major=facts.postgres_major,
            was_running=bool(wish.alloc_id),
            node_id="" if wish.alloc_id else request.id,
        )

    async def _fetch(
        self, store: RemoteImageStore, request: api.NodeImageRequest, pin: ImagePin, report: Report
    ) -> None:
        """Without an allocation of the job, the node gets an upload only when it starts one."""
        if not pin.upload:
            await store.provide(request.config, pin.for_driver(request.owner), report)
        elif (runner := self._runner_of(request.wish.alloc_id)) is not None:
            alloc = runner.placed.alloc
            await load_upload(store, self._uploads(), alloc, request.config, request.owner, pin, report)

    async def _running_image(self, store: RemoteImageStore, request: api.NodeImageRequest) -> ImageFacts:
        runner = self._runner_of(request.wish.alloc_id)
        if runner is None:
            raise NotFound(f"this node has no allocation {request.wish.alloc_id[:8]}")
        _, task_id = runner.running(request.wish.task)
        return await store.resolve_running(request.config, request.owner, task_id)

    @handles(api.NODE_IMAGE_CHECK)
    async def check(self, request: api.NodeImageRequest, call: Call) -> api.ImageCheckResponse:
        wish = request.wish
        digest = wish.pin.digest if wish.pin is not None else ""
        try:
            store = self._store(request.driver)
            if wish.pin is None and wish.alloc_id:
                digest = (await self._running_image(store, request)).digest
            newest = await store.ask_registry(request.config)
            has_moved = bool(digest) and newest.digest not in ("", digest)
            own = await store.ask_registry(request.config, digest) if has_moved else None
        except (DriverError, TimeoutError) as error:
            return api.ImageCheckResponse(digest=digest, newest=RegistryAnswer(problem=str(error)))
        return api.ImageCheckResponse(digest=digest, newest=newest, own=own)
