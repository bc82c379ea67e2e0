"""Gets an image out of the user's engine: only some of its layers by `docker push`, or else all by `docker save`.

docs/decisions/uploading-images.md has the measurements.
"""

import json
import os
import subprocess
import tempfile
import threading
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from daemon.cli.compose.user_engine import TRANSFER_S, docker, inspect, program
from daemon.cli.images.receiver import Receiver
from daemon.cli.images.saved import BadArchive, SavedImage, image_manifests, read_archive, read_image
from daemon.model.errors import Conflict
from plugins.docker_driver.content import inspected_facts, layers_of
from plugins.images import ImageFacts

#: an engine in a virtual machine or on another host has another loopback interface, and may try it for minutes.
_REACH_S = 3.0
_POLL_S = 0.01
#: to compress and unpack more than this part of an image costs more than to save all of it.
_SAVED_SHARE = 1 / 6


class LocalImage(NamedTuple):
    """An image in the user's engine."""

    id: str
    facts: ImageFacts
    layers: tuple[str, ...]
    #: of its layers, if the engine keeps them uncompressed, as the classic store does; otherwise 0.
    plain_bytes: int = 0

    @classmethod
    def named(cls, name: str) -> LocalImage:
        """Raises: Conflict."""
        inspected = inspect("image", name)[0]
        plain_bytes = 0 if inspected.get("Descriptor") else inspected.get("Size", 0)
        return cls(inspected["Id"], inspected_facts(inspected), tuple(layers_of(inspected)), plain_bytes)

    def is_quicker_to_save(self, present_bytes: int) -> bool:
        """`present_bytes`: of the layers that are not wanted."""
        return self.plain_bytes - present_bytes > self.plain_bytes * _SAVED_SHARE


def history_of(name: str) -> list[str]:
    """The instructions that have made an image, the newest first. Raises: Conflict."""
    lines = docker("history", "--no-trunc", "--format={{json .CreatedBy}}", name).splitlines()
    return [json.loads(line) for line in lines]


class Exports:
    """Keeps what the engine exports until `cleanup` ends, so that the check and the upload of an image share it."""

    def __init__(self, cleanup: ExitStack, is_on_this_host: Callable[[], bool]) -> None:
        self._cleanup = cleanup
        self._is_on_this_host = is_on_this_host
        self._by_id: dict[str, SavedImage] = {}

    def of(self, image: LocalImage, wanted: Collection[str], *, may_push: bool = True) -> SavedImage:
        """With at least the layers that are `wanted`. Raises: Conflict, BadArchive."""
        earlier = self._by_id.get(image.id)
        if earlier is None or not all(map(earlier.has_layer, wanted)):
            export = _exported(image, wanted, may_push=may_push and self._is_on_this_host())
            self._by_id[image.id] = self._cleanup.enter_context(export)
        return self._by_id[image.id]


@contextmanager
def _exported(image: LocalImage, wanted: Collection[str], *, may_push: bool) -> Iterator[SavedImage]:
    # /tmp is often in memory
    parent = "/var/tmp" if "TMPDIR" not in os.environ and os.access("/var/tmp", os.W_OK) else None
    with (
        tempfile.TemporaryDirectory(prefix="encamp-image-", dir=parent) as folder,
        ThreadPoolExecutor(1) as aside,
    ):
        if may_push and (pushed := _pushed(image, wanted, Path(folder), aside)) is not None:
            yield pushed
            return
        path = Path(folder, "image.tar")
        docker("save", f"--output={path}", image.id, timeout_s=TRANSFER_S)
        with path.open("rb") as file, read_archive(file) as images:
            same = [saved for saved in images if _is_same(saved, image)]
            if not same:
                raise BadArchive("your engine has saved another image than it has described")
            yield same[0]


def _is_same(saved: SavedImage, image: LocalImage) -> bool:
    return saved.facts.arch == image.facts.arch and tuple(dict(saved.layers)) == tuple(
        dict.fromkeys(image.layers)
    )


def _pushed(image: LocalImage, wanted: Collection[str], folder: Path, aside: Executor) -> SavedImage | None:
    """None: the engine cannot push to this process. `aside` removes its tag while the upload begins."""
    with suppress(Conflict, BadArchive, OSError), ExitStack() as stack:
        receiver = stack.enter_context(Receiver(folder))
        threading.Thread(target=receiver.serve_forever, args=(_POLL_S,), daemon=True).start()
        stack.callback(receiver.shutdown)
        docker("tag", image.id, receiver.image_name)
        stack.callback(aside.submit, docker, "rmi", "--no-prune", receiver.image_name)
        return _receive(receiver, image, wanted)
    return None


def _receive(receiver: Receiver, image: LocalImage, wanted: Collection[str]) -> SavedImage | None:
    """The engine names layers by their compressed form. The manifest of a first push says which is which."""
    # in the classic image store, this is the digest of the config
    receiver.wanted = {image.id}
    _push(receiver)
    manifests = image_manifests(receiver.open_file, receiver.tagged, image.facts.arch)
    if len(manifests) != 1 or manifests[0].config is None or len(manifests[0].layers) != len(image.layers):
        return None
    config, layers = manifests[0].config, manifests[0].layers
    needed = [
        config,
        *(layer for layer, digest in zip(layers, image.layers, strict=True) if digest in wanted),
    ]
    receiver.wanted = {blob.digest for blob in needed if not (receiver.folder / blob.path).exists()}
    if receiver.wanted:
        _push(receiver)
    saved = read_image(receiver.open_file, config.path, [layer.path for layer in layers])
    return saved if saved is not None and not receiver.wanted and _is_same(saved, image) else None


def _push(receiver: Receiver) -> None:
    """Raises: Conflict."""
    words = [program(), "push", "--quiet", receiver.image_name]
    quiet = subprocess.DEVNULL
    with subprocess.Popen(words, stdin=quiet, stdout=quiet, stderr=quiet) as process:
        try:
            with suppress(subprocess.TimeoutExpired):
                process.wait(_REACH_S)
            with suppress(subprocess.TimeoutExpired):
                process.wait(TRANSFER_S if receiver.is_reached.is_set() else 0)
        finally:
            process.kill()
    if process.returncode:
        raise Conflict("`docker push` has failed")
