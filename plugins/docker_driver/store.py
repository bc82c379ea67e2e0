"""The docker driver's `ImageStore`: says which image a name stands for, and finds exactly that one again.

Theory: a pinned image is looked for among the kept ones, then under its name, and then in its registry by its digest.
Whatever is found under a name counts only if it has the pinned content. Nothing here falls back to another image.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final
from weakref import WeakValueDictionary

from msgspec.structs import replace

from plugins.docker_driver import archive, preflight
from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.content import inspected_facts, proves_origin, registry_digests
from plugins.docker_driver.kept import KeptImages
from plugins.docker_driver.launch import Launcher
from plugins.docker_driver.pull import refusal_kind
from plugins.docker_driver.stream import EngineError
from plugins.driver import ConfigError, DriverError, TaskConfig
from plugins.image_names import full_name, split_image
from plugins.images import (
    UPLOAD_SCHEME,
    ImageBlobs,
    ImageFacts,
    ImageOwner,
    KeptImage,
    PinnedImage,
    ReadBlob,
    RegistryAnswer,
    Report,
)

#: how long an image waits for its update, which other pulls and dependencies may delay.
AHEAD_S: Final = 3600.0
_REGISTRY_S: Final = 20.0
#: the keys of a task's block that say how to get its image.
_PULL_KEYS: Final = ("image", "auth", "auth_soft_fail", "image_pull_timeout", "pull_policy")


class DockerImageStore:
    """See `plugins.images.ImageStore`. `running_image`: the image id of a task."""

    def __init__(
        self,
        launcher: Launcher,
        kept: KeptImages,
        read_config: Callable[[TaskConfig], Awaitable[DockerConfig]],
        running_image: Callable[[str], str],
    ) -> None:
        self._launcher = launcher
        self._images = launcher.images
        self._engine = launcher.engine
        self._kept = kept
        self._read_config = read_config
        self._running_image = running_image
        #: by namespace and content, so that replicas share one download.
        self._loading: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()

    async def _config(self, block: dict[str, Any]) -> DockerConfig:
        stand_in = preflight.task_of({key: block[key] for key in _PULL_KEYS if key in block})
        try:
            return await self._read_config(stand_in)
        except ConfigError as error:
            raise DriverError(f"the task's config block is invalid: {error}") from error

    # ---- names ----

    async def resolve(
        self, config: dict[str, Any], owner: ImageOwner, policy: str, report: Report
    ) -> ImageFacts:
        known = replace(await self._config(config), pull_policy=policy)
        is_pulled = policy == "always" or await self._images.inspect(known.image) is None
        image_id = await self._pull(known, owner, report, force=policy == "always")
        return await self._describe_and_keep(known, owner, image_id, is_pulled=is_pulled)

    async def resolve_running(self, config: dict[str, Any], owner: ImageOwner, task_id: str) -> ImageFacts:
        return await self._describe_and_keep(await self._config(config), owner, self._running_image(task_id))

    async def _describe_and_keep(
        self, config: DockerConfig, owner: ImageOwner, image_id: str, *, is_pulled: bool = False
    ) -> ImageFacts:
        inspected = await self._images.inspect(image_id)
        if inspected is None:
            raise DriverError(f"the engine has removed the image that {config.image} stood for")
        digests = registry_digests(config.image, inspected)
        if digests and not (is_pulled or proves_origin(inspected)):
            answer = await self._ask_registry(config, f"{split_image(config.image)[0]}@{digests[0]}")
            digests = [] if answer.is_missing or answer.is_denied else digests
        # a registry may have had one image under several digests, of which it may have deleted the older ones
        newest = (await self._ask_registry(config, config.image)).digest if len(digests) > 1 else ""
        facts = inspected_facts(inspected, newest if newest in digests else next(iter(digests), ""))
        await self._kept.keep(
            config.image, owner, facts.content, image_id, for_s=AHEAD_S, digest=facts.digest
        )
        return facts

    async def _pull(self, config: DockerConfig, owner: ImageOwner, report: Report, *, force: bool) -> str:
        user = f"pin of {owner.namespace}/{owner.job_id}"
        image_id = await self._launcher.pull(
            user, config, owner.namespace, restricted=owner.restricted, force=force, report=report
        )
        self._images.release(image_id, user)
        return image_id

    async def ask_registry(self, config: dict[str, Any], digest: str = "") -> RegistryAnswer:
        known = await self._config(config)
        name = f"{split_image(known.image)[0]}@{digest}" if digest else known.image
        return await self._ask_registry(known, name)

    async def _ask_registry(self, config: DockerConfig, name: str) -> RegistryAnswer:
        try:
            auth = await self._launcher.credentials(config, lambda message: None)
            headers = {"X-Registry-Auth": auth} if auth else {}
            path = f"/distribution/{full_name(name)}/json"
            async with (
                asyncio.timeout(_REGISTRY_S),
                self._engine.stream("GET", path, headers=headers) as stream,
            ):
                return RegistryAnswer(digest=str((await stream.json())["Descriptor"]["digest"]))
        except TimeoutError:
            return RegistryAnswer(problem=f"the registry has not responded within {_REGISTRY_S:g} s")
        except DriverError as error:
            kind = refusal_kind(error.message)
            return RegistryAnswer(
                problem=error.message, is_denied=kind == "denied", is_missing=kind == "missing"
            )

    # ---- pins ----

    async def has(self, config: dict[str, Any], pin: PinnedImage) -> bool:
        return bool(await self._find(await self._config(config), pin, AHEAD_S))

    async def provide(self, config: dict[str, Any], pin: PinnedImage, report: Report) -> None:
        await self._provide(await self._config(config), pin, report, AHEAD_S)

    async def image_to_start(self, config: DockerConfig, pin: PinnedImage, report: Report) -> str:
        """The id of the image."""
        return await self._provide(config, pin, report, self._images.delay_s)

    async def _provide(self, config: DockerConfig, pin: PinnedImage, report: Report, keep_s: float) -> str:
        if image_id := await self._find(config, pin, keep_s):
            return image_id
        if not pin.digest or config.pull_policy == "never":
            raise DriverError(
                f"this node lacks the image that {config.image} stood for when this version of the job was "
                "submitted; load that image here, or submit the job again with `job run -pull` or `-build`",
                recoverable=True,
            )
        exact = replace(config, image=f"{split_image(config.image)[0]}@{pin.digest}", pull_policy="missing")
        image_id = await self._pull(exact, pin.owner, report, force=False)
        content = inspected_facts(await self._images.inspect(image_id) or {}).content
        await self._kept.keep(config.image, pin.owner, content, image_id, for_s=keep_s, digest=pin.digest)
        return image_id

    async def _find(self, config: DockerConfig, pin: PinnedImage, keep_s: float) -> str:
        """The id of the image, which is kept from now on; "" if the engine lacks it."""
        for entry in self._kept.matching(pin):
            if await self._images.inspect(entry.image_id) is not None:
                await self._kept.keep(config.image, pin.owner, entry.content, entry.image_id, for_s=keep_s)
                return entry.image_id
        owner = pin.owner
        named = None if config.image.startswith(UPLOAD_SCHEME) else await self._images.inspect(config.image)
        if named is None or self._images.is_foreign(named, owner.namespace, restricted=owner.restricted):
            return ""
        content = inspected_facts(named).content
        if content not in pin.contents:
            return ""
        await self._kept.keep(config.image, owner, content, named["Id"], for_s=keep_s)
        return str(named["Id"])

    async def keep_while_running(self, name: str, owner: ImageOwner, image_id: str) -> None:
        """For a task without a pin. The containerd store deletes even a running image when a build takes its name."""
        status = dict((await self._engine.info()).get("DriverStatus") or ())
        if "containerd" in status.get("driver-type", "") and (
            inspected := await self._images.inspect(image_id)
        ):
            content = inspected_facts(inspected).content
            await self._kept.keep(name, owner, content, image_id, for_s=self._images.delay_s)

    # ---- uploads ----

    async def load(self, name: str, owner: ImageOwner, blobs: ImageBlobs, read: ReadBlob) -> None:
        layers = [digest for digest, _ in blobs.layers]
        tag = self._kept.tag_for(name, owner.namespace, blobs.content)
        async with self._loading.setdefault((owner.namespace, blobs.content), asyncio.Lock()):
            if await self.has({"image": name}, PinnedImage(owner=owner, contents=(blobs.content,))):
                return
            known_layers = await self._known_layers(owner.namespace, layers)
            try:
                await archive.load(self._engine, blobs, tag, read, known_layers)
            except EngineError:
                if not known_layers:
                    raise
                await archive.load(self._engine, blobs, tag, read, 0)
            image_id = await self._images.local_id(tag)
            await self._kept.keep(name, owner, blobs.content, image_id, for_s=AHEAD_S, layers=layers)

    async def _known_layers(self, namespace: str, layers: list[str]) -> int:
        """How many of the first layers the engine has. The containerd store has those of other images compressed."""
        shared = {
            entry.image_id: _shared_start(entry.layers or [], layers)
            for entry in self._kept.uploads(namespace)
        }
        for image_id in sorted(shared, key=shared.__getitem__, reverse=True):
            if shared[image_id] and await self._images.inspect(image_id) is not None:
                return shared[image_id]
        return 0

    # ---- the end ----

    async def idle(self) -> Sequence[KeptImage]:
        return self._kept.idle(self._images.used_ids) if self._images.delay_s >= 0 else ()

    async def release(self, images: Sequence[KeptImage]) -> None:
        for image in images:
            if image in await self.idle():
                await self._kept.release(image)


def _shared_start(one: list[str], other: list[str]) -> int:
    differing = (number for number, pair in enumerate(zip(one, other, strict=False)) if pair[0] != pair[1])
    return next(differing, min(len(one), len(other)))
