"""`volume restore -path`: fetches a file or a folder of a backup to this machine."""

from __future__ import annotations

import os
import sys
import tarfile
import tempfile
from pathlib import Path

from daemon.api.volume_data import VOLUME_FETCH_FILE
from daemon.cli.meter import Meter
from daemon.cli.session import Session
from daemon.cli.text import clean, iso, size
from daemon.fetch.archives import Unpacker
from daemon.fetch.order import FetchError, Limits
from daemon.model.base import decode
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.snapshots import BackedUpFile

_UNLIMITED = Limits(download_bytes=sys.maxsize, unpacked_bytes=sys.maxsize, files=sys.maxsize)


def fetch(session: Session, volume: str, path: str, folder: Path, *, snapshot: str, cluster: str) -> None:
    """It gets its name only when it is complete, and replaces nothing. Raises: EncampError, OSError."""
    name = os.path.basename(os.path.normpath(path))
    if name in ("", ".", ".."):
        raise InvalidInput(
            "-path takes a file or a folder in the volume; without it, the whole volume is restored"
        )
    destination = folder / name
    _require_free(destination)
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".encamp-fetching-", dir=folder) as scratch:
        result = Path(scratch, "download")
        file = _download(session, result, id=volume, path=path, snapshot=snapshot, cluster=cluster)
        if file.is_folder:
            result = _unpack(result, file)
        else:
            if os.geteuid() == 0:
                os.chown(result, file.uid, file.gid)
            result.chmod(file.mode & 0o777)
            os.utime(result, ns=(file.modified_ns, file.modified_ns))
        _require_free(destination)
        result.rename(destination)
    taken = iso(file.snapshot.time_ns)
    session.console.line(clean(f"Restored {destination} from snapshot {file.snapshot.id} of {taken}."))


def _require_free(destination: Path) -> None:
    if os.path.lexists(destination):
        raise Conflict(f"{destination} exists, and stays as it is; choose another folder with -to")


def _download(session: Session, target: Path, **fields: str) -> BackedUpFile:
    with session.stream(VOLUME_FETCH_FILE, **fields) as stream, target.open("xb") as output, Meter() as meter:
        with session.console.patience("the leader to find it in the backup"):
            header = stream.recv()
        if header is None:
            raise Unavailable("the leader has sent nothing; try again")
        while (frame := stream.recv()) is not None:
            output.write(frame)
            meter.show(f"Received {size(output.tell())}")
    return decode(header, BackedUpFile)


def _unpack(archive: Path, file: BackedUpFile) -> Path:
    """The archive has each entry with its whole path in the snapshot."""
    top = archive.with_name("unpacked")
    try:
        with archive.open("rb") as stream:
            Unpacker("the folder", _UNLIMITED).unpack(stream, "tar", str(top))
    except FetchError as error:
        raise Conflict(f"nothing was restored: {error}") from None
    folder = top / file.path.lstrip("/")
    if not folder.resolve().is_relative_to(top.resolve()):
        raise Conflict(f"nothing was restored: {file.path!r} leaves the archive")
    folder.mkdir(parents=True, exist_ok=True)
    if os.geteuid() == 0:
        os.chown(folder, file.uid, file.gid, follow_symlinks=False)
        _restore_owners(archive, top)
    return folder


def _restore_owners(archive: Path, top: Path) -> None:
    """It walks the files, and not the archive, whose paths could pass through a link."""
    with tarfile.open(archive) as members:
        owners = {top / member.name.lstrip("/"): (member.uid, member.gid) for member in members}
    for parent, folders, files in os.walk(top):
        for path in (Path(parent, name) for name in (*folders, *files)):
            if path in owners:
                os.chown(path, *owners[path], follow_symlinks=False)
