"""Reads the data of an ended allocation page by page, and writes such pages on another node. Blocking.

Theory: files are read in the order of their names, each directory after what is in it. So a position says everything
about a transfer, and the reading node keeps nothing: any page can be asked for again, also after its agent's restart.
Neither side follows a link. Pipes, sockets, devices and the holes in files are left out.
"""

from __future__ import annotations

import errno
import os
import pwd
import stat
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, suppress

from msgspec.structs import replace

from daemon.api.disks import DiskPage, DiskPiece, Position
from daemon.node.disk.layout import AllocLayout, kept_folders
from plugins import alloc_user, mounts
from plugins.folder import Folder

Names = tuple[bytes, ...]

#: a page shares its connection with the node's heartbeats.
PAGE_BYTES = 512 * 1024
_PIECE_BYTES = 128 * 1024
#: what a piece counts besides its name and data, which limits the files of a page.
_FILE_BYTES = 256
#: each level needs a file descriptor.
DEPTH_MAX = 128


def read_page(layout: AllocLayout, tasks: tuple[str, ...], start: Position) -> DiskPage:
    """The page that begins at this position. Raises: OSError."""
    pieces: list[DiskPiece] = []
    size = 0
    with Folder.at(layout.root) as root, closing(_kept(root, tasks, start)) as found:
        user = alloc_user.recorded(root)
        for piece in found:
            if size >= PAGE_BYTES:
                return DiskPage(pieces=tuple(pieces), next=piece.at, user=user)
            pieces.append(piece)
            size += len(piece.data) + sum(map(len, piece.at.path)) + _FILE_BYTES
    return DiskPage(pieces=tuple(pieces), user=user)


def _kept(root: Folder, tasks: tuple[str, ...], start: Position) -> Generator[DiskPiece]:
    for path in sorted(tuple(map(os.fsencode, each)) for each in kept_folders(tasks)):
        place, name = map(os.fsdecode, path)
        if path >= start.path[:2] and _has_folder(root, place):
            with root.folder(place) as parent:
                if _has_folder(parent, name):
                    yield from _walk(parent, path, start)


def _has_folder(parent: Folder, name: str) -> bool:
    with suppress(FileNotFoundError):
        return stat.S_ISDIR(parent.look(name).st_mode)
    return False


def _walk(parent: Folder, path: Names, start: Position) -> Iterator[DiskPiece]:
    name = os.fsdecode(path[-1])
    facts = parent.look(name)
    piece = DiskPiece(
        at=Position(path=path),
        mode=facts.st_mode,
        uid=facts.st_uid,
        gid=facts.st_gid,
        mod_time_ns=facts.st_mtime_ns,
    )
    if stat.S_ISLNK(facts.st_mode):
        yield replace(piece, data=os.readlink(path[-1], dir_fd=parent.fd))
    elif stat.S_ISREG(facts.st_mode):
        with open(parent.file(name), "rb", buffering=0) as file:
            offset = start.offset if path == start.path else 0
            yield from _parts(file.fileno(), replace(piece, size=facts.st_size), offset)
    elif stat.S_ISDIR(facts.st_mode):
        if len(path) > DEPTH_MAX:
            raise OSError(errno.ELOOP, f"directories are nested more than {DEPTH_MAX} deep", name)
        with parent.folder(name) as folder:
            # a volume that is still mounted is no part of the allocation
            is_due = path != start.path and mounts.mount_of(folder) == mounts.mount_of(parent)
            for inner in sorted(map(os.fsencode, folder.names())) if is_due else ():
                if (*path, inner) >= start.path[: len(path) + 1]:
                    yield from _walk(folder, (*path, inner), start)
        yield piece


def _parts(fd: int, piece: DiskPiece, offset: int) -> Iterator[DiskPiece]:
    """The last part ends at the file's size, and may be empty."""
    while True:
        try:
            offset = os.lseek(fd, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            offset = piece.size
        data = os.pread(fd, _PIECE_BYTES, offset)
        yield replace(piece, at=replace(piece.at, offset=offset), data=data)
        offset += len(data)
        if offset >= piece.size or not data:
            return


def write_page(layout: AllocLayout, page: DiskPage, uids: list[range]) -> None:
    """Write a page into a directory that no task can enter. After the last one, everything is on disk.

    Raises: OSError; ValueError for what no node would send; DriverError when no user id is free.
    """
    with Folder.at(layout.root.parent) as allocs, allocs.make(layout.root.name, 0o700) as root:
        owners = _owners(layout, root, page.user, uids)
        for piece in page.pieces:
            names = [os.fsdecode(each) for each in piece.at.path]
            if not names or any(each in ("", ".", "..") or "/" in each for each in names):
                raise ValueError(f"{'/'.join(names)!r} is not a valid path in an allocation")
            with root.reach(names[:-1], make=0o700) as parent:
                _write(parent, names[-1], piece, owners)
        if page.next is None:
            mounts.sync(root)


def _owners(layout: AllocLayout, root: Folder, user: int | None, uids: list[range]) -> dict[int, int]:
    """Ids that change on the way: the allocation's own user may be that of another allocation here."""
    if user is None or os.geteuid() != 0:
        return {}
    own = alloc_user.own_user(layout.root, uids) if user else None
    if own is None:
        alloc_user.share(root)
    return {user: own or pwd.getpwnam(alloc_user.SHARED).pw_uid} if user else {}


def _write(parent: Folder, name: str, piece: DiskPiece, owners: dict[int, int]) -> None:
    uid, gid = (owners.get(each, each) if os.geteuid() == 0 else -1 for each in (piece.uid, piece.gid))
    if stat.S_ISLNK(piece.mode):
        os.symlink(piece.data, name, dir_fd=parent.fd)
        os.chown(name, uid, gid, dir_fd=parent.fd, follow_symlinks=False)
        return
    with ExitStack() as held:
        if stat.S_ISDIR(piece.mode):
            fd, mode = held.enter_context(parent.make(name, 0o700)).fd, stat.S_IMODE(piece.mode)
        else:
            file = held.enter_context(open(_opened(parent, name), "wb"))
            file.seek(piece.at.offset)
            file.write(piece.data)
            if file.tell() < piece.size:
                return
            file.truncate(piece.size)
            # without set-uid: another node must not be able to put a program of root here
            fd, mode = file.fileno(), piece.mode & 0o777
        os.fchown(fd, uid, gid)
        os.fchmod(fd, mode)
    os.utime(name, ns=(piece.mod_time_ns, piece.mod_time_ns), dir_fd=parent.fd, follow_symlinks=False)


def _opened(parent: Folder, name: str) -> int:
    try:
        return parent.create(name, 0o600)
    except FileExistsError:
        return parent.file(name, os.O_WRONLY)
