"""Pins: what the name of a task's image stands for in one version of a job. Pure.

Theory: a name may move, so a pin records the image's content, and where a node that lacks it can get it: a registry's
digest, or an upload. The content is a hash of the layers and the settings (plugins/docker_driver/content.py). Unlike an
image id, it is the same in all engines, and for two builds that have changed nothing.
"""

from typing import ClassVar

from daemon.model.base import Wire
lazy from plugins.images import ImageOwner, PinnedImage


class ImagePin(Wire, frozen=True, kw_only=True):
    """With neither `digest` nor `upload`, only the nodes that have the image can run it."""

    newer: ClassVar[dict[str, int]] = {"bases": 7, "postgres_major": 7}

    #: the name in the task's `config`. The pin does not apply to any other.
    image: str = ""
    #: by architecture, as in `attr.cpu.arch`. A registry may have further ones.
    contents: dict[str, str] = {}
    #: in the registry of the name. That of a multi-platform image covers all architectures.
    digest: str = ""
    #: the id of an upload in the job's namespace.
    upload: str = ""
    #: the paths that the image declares with VOLUME.
    volumes: tuple[str, ...] = ()
    #: the task ran this image already when it had no pin.
    was_running: bool = False
    #: the node in whose engine the name was looked up; "": none.
    node_id: str = ""
    #: the job's own submission has built it. What others push under its name is no update for it.
    is_built: bool = False
    #: by architecture, what identifies the base image of that build; empty: it is not known.
    bases: dict[str, str] = {}
    #: only in a group with `postgres`: the image's major version; "": it is not known.
    postgres_major: str = ""

    @property
    def short(self) -> str:
        """For people."""
        identity = self.digest or self.upload or min(self.contents.values(), default="")
        return identity.rpartition(":")[2][:12]

    def for_driver(self, owner: ImageOwner) -> PinnedImage:
        return PinnedImage(owner=owner, contents=tuple(self.contents.values()), digest=self.digest)

    def is_same_image(self, other: ImagePin) -> bool:
        """Whether a container of one may stand for a container of the other."""
        if self.digest and self.digest == other.digest:
            return True
        shared = self.contents.keys() & other.contents.keys()
        return bool(shared) and all(self.contents[arch] == other.contents[arch] for arch in shared)

    def has_same_base(self, other: ImagePin) -> bool:
        """Whether both were built by the job's submissions, and differ only in what those have added."""
        return bool(self.bases) and self.bases == other.bases
