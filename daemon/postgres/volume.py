"""The data directory in the member's volume: where it may be, what it may hold, and who owns it."""

import os
import pwd
import shutil
from contextlib import suppress
from pathlib import Path

from daemon.model.errors import InvalidInput

#: in the data directory. While it exists, all that is there belongs to an unfinished clone.
CLONE = ".encamp-clone"
_OF_THE_FILE_SYSTEM = "lost+found"


def check_place(data: Path, volume: Path, mount_points: list[Path]) -> None:
    """Raises: InvalidInput, if the data would not be stored in the volume."""
    if not data.is_relative_to(volume):
        right = data.parents[1] if data.name == "docker" else data
        raise InvalidInput(
            f"PGDATA is {data}, which is outside the volume at {volume}; mount the volume at {right}"
        )
    for point in mount_points:
        if data.is_relative_to(point) and volume in point.parents:
            raise InvalidInput(
                f"PGDATA is {data}, where another mount hides the volume at {volume}; mount the volume at {point}"
            )


def mount_points() -> list[Path]:
    return [Path(line.split()[4]) for line in Path("/proc/self/mountinfo").read_text().splitlines()]


def check_version(data: Path, volume: Path, major: str) -> None:
    """Raises: InvalidInput, if the volume has data that this server could not read, or would overlook."""
    own = data / "PG_VERSION"
    usual = [path for pattern in ("", "*/", "*/docker/") for path in volume.glob(f"{pattern}PG_VERSION")]
    files = [own] if os.path.exists(own) else usual
    for file in files:
        version = file.read_text().strip()
        if version != major:
            raise InvalidInput(
                f"{file.parent} has data of PostgreSQL {version}, but the image has {major}; go back to an image "
                f"of {version}, and move to {major} with pg_dumpall and a new volume"
            )
        if file != own and file.parent.name != CLONE:
            raise InvalidInput(
                f"the volume has a database in {file.parent}, but PGDATA is {data}; set it to that"
            )


def has_database(data: Path) -> bool:
    return (data / "PG_VERSION").exists()


def has_unlogged_rows(folder: Path) -> bool:
    """Whether a database in or below it has. Such a table has an empty file `_init`; that of an index has pages."""
    for initial in folder.glob("**/base/*/*_init"):
        rows = initial.with_name(initial.name.removesuffix("_init"))
        with suppress(FileNotFoundError):
            if not initial.lstat().st_size and rows.lstat().st_size:
                return True
    return False


def entries(data: Path) -> list[Path]:
    return [path for path in data.iterdir() if path.name != _OF_THE_FILE_SYSTEM]


def discard_unfinished_clone(data: Path) -> None:
    """The only way in which data in a volume is ever deleted."""
    if not (data / CLONE).exists():
        return
    for path in entries(data):
        if path.name != CLONE:
            _remove(path)
    sync_folder(data)
    _remove(data / CLONE)


def drop_slots(data: Path, prefix: str) -> None:
    """Remove the replication slots with this prefix. The server must not run."""
    for slot in data.glob(f"pg_replslot/{prefix}*"):
        # PostgreSQL removes such a folder itself, also if it is incomplete
        shutil.rmtree(slot.rename(slot.with_suffix(".tmp")))


def _remove(path: Path) -> None:
    if path.is_dir(follow_symlinks=False):
        shutil.rmtree(path)
    else:
        path.unlink()


def sync_folder(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def claim(data: Path, volume: Path) -> None:
    """Make the directory, and give it to the server's user as the image would. Raises: InvalidInput."""
    try:
        data.mkdir(parents=True, exist_ok=True)
        if os.geteuid() == 0:
            _give_away(data, volume)
        data.chmod(0o700)
    except PermissionError as error:
        raise InvalidInput(
            f"user {os.geteuid()} cannot own {data} ({error.strerror}); give the volume to that user, or remove `user`"
        ) from None


def _give_away(data: Path, volume: Path) -> None:
    user = _server_user()
    for folder in data.parents:
        if folder.is_relative_to(volume) and folder.stat().st_uid != user.pw_uid:
            folder.chmod(folder.stat().st_mode | 0o011)
    for parent, _, names in data.walk():
        for path in (parent, *(parent / name for name in names)):
            if path.lstat().st_uid != user.pw_uid:
                os.lchown(path, user.pw_uid, user.pw_gid)


def become_owner() -> None:
    """Give up being root, for good."""
    if os.geteuid() != 0:
        return
    user = _server_user()
    os.initgroups(user.pw_name, user.pw_gid)
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.environ["HOME"] = user.pw_dir


def _server_user() -> pwd.struct_passwd:
    try:
        return pwd.getpwnam("postgres")
    except KeyError:
        raise InvalidInput(
            "this image has no user `postgres`; set `user` to the one that owns the data"
        ) from None
