"""Puts the archived log beside a restored base backup, for its database to replay (daemon/postgres/replay.py)."""

import os
from datetime import UTC, datetime, timedelta

from daemon.aio.threads import in_thread
from daemon.model.errors import Conflict
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import VolumeOperation
from daemon.model.storage.wal_archive import COPIED, LATEST_NS, REPLAY, TARGET, Segment, joined
from daemon.model.wording import iso
from daemon.node.volumes import directories, spool, still
from daemon.node.volumes.log_repository import Upload, last_of_bundles, uploads_in
from daemon.restic.client import MissingRepository, Restic
from plugins.folder import Folder


async def fetch_log(
    restic: Restic, base: Snapshot, restore: VolumeOperation, volume: str, place: str
) -> list[str]:
    """`place`: an empty directory of the agent's. Returns warnings. Raises: Conflict, OSError, ValueError."""
    until_ns = restore.replay_until_ns
    bundles = await _bundles_after(restic, base)
    parts = [Segment(0, base.log_end, 0)]
    for bundle in bundles:
        if parts[0].written_ns >= until_ns:
            break
        for folder in (place, volume):
            await in_thread(directories.require_room, {folder: (bundle.size_bytes, 0)})
        await restic.restore(bundle.id, f"{place}/{bundle.id}", lambda *_: None)
        parts = joined([*parts, *await in_thread(_deliver, f"{place}/{bundle.id}", volume)])
    reached = iso(max(parts[0].written_ns, base.time_ns), UTC)
    ends_early = parts[0].written_ns < until_ns
    may_lack_writes = not bundles or len(parts) > 1 or restore.needs_later_write
    if ends_early and may_lack_writes and until_ns != LATEST_NS:
        raise Conflict(
            f"the archive lacks a part of the log after {reached}; choose a time until then, or after a later backup"
        )
    if until_ns != LATEST_NS:
        await in_thread(_write_target, volume, until_ns)
    return (
        [f"the archive has no write after {reached}, so the database returns as it was then"]
        if ends_early
        else []
    )


async def _bundles_after(restic: Restic, base: Snapshot) -> list[Upload]:
    try:
        uploads = await uploads_in(restic)
    except MissingRepository:
        return []
    return [each for each in last_of_bundles(uploads) if each.line == base.line and each.end >= base.log_end]


def _replay_folder(volume: str) -> Folder:
    with spool.open_spool(volume) as folder:
        return folder.make(REPLAY, spool.OPEN_TO_ALL)


def _deliver(restored: str, volume: str) -> list[Segment]:
    with Folder.at(restored) as top, top.folder("log") as source, _replay_folder(volume) as target:
        names = spool.log_files(source)
        for name in names:
            spool.copy_file(source, target, name)
        segments = list(spool.segments_in(source, names).values())
    still.remove(restored)
    return segments


def _write_target(volume: str, until_ns: int) -> None:
    moment = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=until_ns // 1000)
    with _replay_folder(volume) as folder:
        folder.write(TARGET, moment.isoformat(" ").encode())


def mark_as_copy(volume: str) -> None:
    with spool.open_spool(volume) as folder:
        folder.write(COPIED, b"")


def end_of_log(copy: str) -> int:
    """The position up to which the still of a base backup has the log. Blocking. Raises: OSError, ValueError."""
    data = next((folder for folder, _, names in os.walk(copy) if "backup_label" in names), copy)
    with Folder.at(data) as root, root.folder("pg_wal") as folder:
        return max(segment.end for segment in spool.segments_in(folder, spool.log_files(folder)).values())
