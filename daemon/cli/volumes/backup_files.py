"""`volume restore -path`: fetches a file or a folder of a backup to this machine."""

import os
import stat
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import NamedTuple

from daemon.api.volume_data import VOLUME_FETCH_FILE
from daemon.cli.connection.session import Session
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, iso, size
from daemon.fetch.archives import Unpacker
from daemon.fetch.order import FetchError, Limits
from daemon.model.base import NS_PER_S, decode
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.storage.snapshots import BackedUpFile

_UNLIMITED = Limits(download_bytes=sys.maxsize, unpacked_bytes=sys.maxsize, files=sys.maxsize)


class _Attributes(NamedTuple):
    uid: int
    gid: int
    mode: int
    modified_ns: int


def fetch(session: Session, volume: str, path: str, folder: Path, *, snapshot: str, cluster: str) -> None:
    """It gets its name only when it is complete, and replaces nothing. Raises: EncampError, OSError."""
    name = os.path.basename(os.path.normpath(path))
    if name in ("", ".", ".."):
        raise InvalidInput(
            "-path takes a file or a folder in the volume; without it, the whole volume is restored"
        )
    destination = folder / name
    _require_free(destination)
    new_folders = [path for path in (folder, *folder.parents) if not path.exists()]
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".encamp-fetching-", dir=folder) as scratch:
        result = Path(scratch, "download")
        file = _download(session, result, id=volume, path=path, snapshot=snapshot, cluster=cluster)
        if file.is_folder:
            result = _unpack(result, file)
        # a folder that its owner cannot write cannot be renamed
        mode = file.mode | (stat.S_IRWXU if file.is_folder else 0)
        _set_attributes(result, _Attributes(file.uid, file.gid, mode, file.modified_ns))
        _require_free(destination)
        result.rename(destination)
    if os.geteuid() == 0:
        for new_folder in new_folders:
            os.chown(new_folder, file.uid, file.gid, follow_symlinks=False)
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
    _restore_attributes(archive, top, folder)
    return folder


def _restore_attributes(archive: Path, top: Path, folder: Path) -> None:
    """It walks the files, and not the archive, whose paths could pass through a link."""
    with tarfile.open(archive) as members:
        stored = {
            top / member.name.lstrip("/"): _Attributes(
                member.uid, member.gid, member.mode, int(member.mtime * NS_PER_S)
            )
            for member in members
        }
    for parent, folders, files in os.walk(folder, topdown=False):
        for path in (Path(parent, name) for name in (*folders, *files)):
            if path in stored:
                _set_attributes(path, stored[path])


def _set_attributes(path: Path, attributes: _Attributes) -> None:
    """No program becomes setuid or setgid on the machine that fetches it."""
    if os.geteuid() == 0:
        os.chown(path, attributes.uid, attributes.gid, follow_symlinks=False)
    if not path.is_symlink():
        path.chmod(attributes.mode & (0o3777 if path.is_dir() else 0o777))
        os.utime(path, ns=(attributes.modified_ns, attributes.modified_ns))
