"""The restic repository with the archived log of a database, which lies beside that of its volume.

Theory: in one repository, the long checks and prunes of base backups would lock the uploads out. A restore must not
call restic for each upload, so uploads form bundles: each snapshot has all files of its bundle so far, and only the
last one is needed.
"""

from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.storage.backup import RepositoryAccess
from daemon.restic.client import Restic

_SUFFIX = "-log"


class Upload(NamedTuple):
    """One snapshot. `end`: the highest position in it."""

    cluster: str
    line: str
    bundle: str
    end: int
    size_bytes: int
    id: str = ""
    time_ns: int = 0

    @property
    def tags(self) -> list[str]:
        names = ("cluster", "line", "bundle", "end", "size_bytes")
        return [f"{name}={getattr(self, name)}" for name in names]


def log_repository(of_volume: RepositoryAccess, state_path: Path) -> Restic:
    return Restic(replace(of_volume, location=of_volume.location + _SUFFIX), state_path / "restic")


async def uploads_in(restic: Restic) -> list[Upload]:
    """The oldest first. Raises: ResticError, ValueError."""
    return [
        Upload(
            tags["cluster"],
            tags["line"],
            tags["bundle"],
            int(tags["end"]),
            int(tags["size_bytes"]),
            id_,
            at_ns,
        )
        for at_ns, id_, tags in await restic.with_tags()
        if {"cluster", "line", "bundle", "end", "size_bytes"} <= tags.keys()
    ]


def last_of_bundles(uploads: list[Upload]) -> list[Upload]:
    """A clock may have been set back, but a bundle only grows."""
    by_bundle = {upload.bundle: upload for upload in sorted(uploads, key=lambda upload: upload.size_bytes)}
    return sorted(by_bundle.values(), key=lambda upload: upload.end)
