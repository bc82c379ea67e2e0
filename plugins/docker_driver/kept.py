"""The images that this node keeps for jobs, by namespace and content.

Theory: a tag of encamp's own keeps an image in the engine when its name moves to another one, and when the driver or
`docker image prune` removes unused images. A file records what each tag is for. Images are found by the recorded id and
never by the tag, which anybody who may load an archive could move.
"""

import hashlib
import logging
import re
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError
from plugins.image_names import split_image
from plugins.images import ImageOwner, KeptImage, PinnedImage
from plugins.private import replace_private_file

#: no registry can have this name, so nothing is ever pulled under these tags.
HOST: Final = "encamp.invalid"


class Entry(msgspec.Struct, kw_only=True):
    namespace: str
    content: str
    image_id: str
    tag: str
    digests: list[str] = []
    #: job id -> the time of day until which it is kept, even if the job does not name it.
    jobs: dict[str, float] = {}
    #: of an image that was loaded from an upload; None for any other.
    layers: list[str] | None = None


class KeptImages:
    """Owned by the driver, on its loop."""

    def __init__(self, engine: Engine, record: Path, node_id: str, logger: logging.Logger) -> None:
        self._engine = engine
        self._record = record
        self._node_id = node_id
        self._logger = logger
        entries = read_record(record, list[Entry], "kept", logger)
        self._entries = {(entry.namespace, entry.content): entry for entry in entries}

    def tag_for(self, name: str, namespace: str, content: str) -> str:
        """Agents that share an engine have different tags."""
        last_part = split_image(name)[0].rpartition("/")[2]
        readable = "-".join(re.findall("[a-z0-9]+", last_part.lower()))[:60].strip("-") or "image"
        key = hashlib.sha256(f"{self._node_id}/{namespace}/{content}".encode()).hexdigest()
        return f"{HOST}/{readable}:{key[:24]}"

    def matching(self, pin: PinnedImage) -> list[Entry]:
        """Their images may have been removed from the engine since."""
        return [
            entry
            for entry in self._entries.values()
            if entry.namespace == pin.owner.namespace
            and (entry.content in pin.contents or pin.digest in entry.digests)
        ]

    def uploads(self, namespace: str) -> Iterator[Entry]:
        entries = self._entries.values()
        return (entry for entry in entries if entry.namespace == namespace and entry.layers is not None)

    def is_upload_of_others(self, inspected: Mapping[str, Any], namespace: str) -> bool:
        """Whether only other namespaces have brought this image here, and only by uploading it."""
        entries = [entry for entry in self._entries.values() if entry.image_id == inspected.get("Id")]
        if any(entry.namespace == namespace or entry.layers is None for entry in entries):
            return False
        tags = inspected.get("RepoTags") or ()
        return bool(entries or tags) and all(tag.startswith(f"{HOST}/") for tag in tags)

    async def keep(
        self,
        name: str,
        owner: ImageOwner,
        content: str,
        image_id: str,
        *,
        for_s: float,
        digest: str = "",
        layers: list[str] | None = None,
    ) -> None:
        """`for_s`: for how long it is kept in any case. `layers`: it was loaded from an upload."""
        key = owner.namespace, content
        tag = self._entries[key].tag if key in self._entries else self.tag_for(name, *key)
        entry = self._entries.setdefault(
            key, Entry(namespace=owner.namespace, content=content, image_id=image_id, tag=tag)
        )
        if layers is not None or entry.image_id != image_id:
            entry.layers = layers
        entry.image_id = image_id
        entry.jobs[owner.job_id] = time.time() + for_s
        if digest and digest not in entry.digests:
            entry.digests.append(digest)
        # first, so that no tag exists without its record
        self._write()
        await self._engine.call(lambda client: client.tag(image_id, *split_image(tag)))

    def idle(self, used_ids: Collection[str]) -> list[KeptImage]:
        now_s = time.time()
        return [
            KeptImage(
                namespace=entry.namespace, job_id=job_id, content=entry.content, digests=tuple(entry.digests)
            )
            for entry in self._entries.values()
            if entry.image_id not in used_ids
            for job_id, until_s in entry.jobs.items()
            if until_s <= now_s
        ]

    async def release(self, image: KeptImage) -> None:
        """With its last job, the tag goes, and the engine removes an image that has no other. Raises: EngineDown."""
        key = image.namespace, image.content
        entry = self._entries[key]
        if len(entry.jobs) == 1:
            try:
                await self._engine.call(lambda client: client.remove_image(entry.tag))
            except EngineError as error:
                if error.status != 404:
                    self._logger.info("image %s stays for now: %s", entry.tag, error)
                    return
        if entry.jobs[image.job_id] > time.time():
            return  # it was kept again meanwhile
        del entry.jobs[image.job_id]
        if not entry.jobs:
            del self._entries[key]
        self._write()

    def _write(self) -> None:
        write_record(self._record, [*self._entries.values()], self._logger)


def read_record[T](record: Path, kind: type[T], how: str, logger: logging.Logger) -> T:
    """A record of images; empty if it cannot be read. `how`: they were "kept" or "pulled"."""
    try:
        return msgspec.json.decode(record.read_bytes(), type=kind)
    except FileNotFoundError:
        pass
    except (OSError, msgspec.MsgspecError) as error:
        logger.warning("cannot read %s (%s): images %s before stay on this node", record, error, how)
    return kind()


def write_record(record: Path, content: object, logger: logging.Logger) -> None:
    try:
        replace_private_file(record, msgspec.json.encode(content), sync=True)
    except OSError as error:
        logger.warning("cannot write %s: %s", record, error)
