"""What the node asks of a driver about images outside of any task: which image a name stands for, and to keep it.

Only the built-in container drivers have an `ImageStore`. Its methods raise DriverError, and run on the drivers' loop.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any, Protocol

import msgspec

#: begins the name of an image that was uploaded to the cluster.
UPLOAD_SCHEME = "upload://"

Report = Callable[[str], None]
#: takes the digest of a blob, and yields its content.
ReadBlob = Callable[[str], AsyncIterator[bytes]]


class ImageOwner(msgspec.Struct, frozen=True, kw_only=True):
    """The job for which an image is kept; for a launch, its parent."""

    namespace: str
    job_id: str
    restricted: bool = False


class PinnedImage(msgspec.Struct, frozen=True, kw_only=True):
    """The only image that a task may run; see daemon/model/releases/pins.py."""

    owner: ImageOwner
    contents: tuple[str, ...]
    digest: str = ""


class ImageFacts(msgspec.Struct, frozen=True, kw_only=True):
    """An image in an engine. `digest`: in the registry of the name under which it was found; "": it has none."""

    arch: str
    content: str
    digest: str = ""
    volumes: tuple[str, ...] = ()
    #: its variable PG_MAJOR, which the official images of PostgreSQL have.
    postgres_major: str = ""


class KeptImage(msgspec.Struct, frozen=True, kw_only=True):
    """An image that a node keeps for a job."""

    namespace: str
    job_id: str
    content: str
    digests: tuple[str, ...] = ()


class ImageBlobs(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of an uploaded image, each as (digest, size). The layers are not compressed."""

    content: str
    config: tuple[str, int]
    layers: tuple[tuple[str, int], ...]


class RegistryAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a registry says of a name. Without a `digest`, `problem` says why."""

    digest: str = ""
    problem: str = ""
    is_denied: bool = False
    is_missing: bool = False


class ImageStore(Protocol):
    """`config`: a task's block, which is not interpolated."""

    async def resolve(
        self, config: dict[str, Any], owner: ImageOwner, policy: str, report: Report
    ) -> ImageFacts:
        """Find or pull the image of that name, and keep it. `policy`: `always`, `missing` or `never`."""
        ...

    async def resolve_running(self, config: dict[str, Any], owner: ImageOwner, task_id: str) -> ImageFacts:
        """Keep the image that a task runs."""
        ...

    async def has(self, config: dict[str, Any], pin: PinnedImage) -> bool:
        """Whether the image is on this node. If so, it is kept."""
        ...

    async def provide(self, config: dict[str, Any], pin: PinnedImage, report: Report) -> None:
        """Find the image or pull it by its digest, and keep it."""
        ...

    async def load(self, name: str, owner: ImageOwner, blobs: ImageBlobs, read: ReadBlob) -> None:
        """Put an uploaded image into the engine, and keep it. It reads only the layers that the engine lacks."""
        ...

    async def ask_registry(self, config: dict[str, Any], digest: str = "") -> RegistryAnswer:
        """Look up the name, or this digest in its repository, without a pull."""
        ...

    async def idle(self) -> Sequence[KeptImage]:
        """The kept images that no task has used for a while. It does not ask the engine."""
        ...

    async def release(self, images: Sequence[KeptImage]) -> None:
        """Stop keeping these, unless they were used again meanwhile."""
        ...
