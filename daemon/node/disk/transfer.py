"""Reads the data of an ended allocation page by page, and writes such pages on another node. Blocking.

Theory: files are read in the order of their names, each directory after what is in it. So a position says everything
about a transfer, and the reading node keeps nothing: any page can be asked for again, also after its agent's restart.
Neither side follows a link. Pipes, sockets, devices and the holes in files are left out.

The walking and writing are those of volumes (`daemon.node.volumes.files`). A `DiskPiece` has no fields for hard links
and extended attributes, so those do not arrive.
"""

import errno
import os
import pwd
import stat
from collections.abc import Generator, Iterator
from contextlib import closing, suppress

from msgspec.structs import replace

from daemon.api.disks import DiskPage, DiskPiece, Position
from daemon.api.volume_data import FileEntry
from daemon.node.disk.layout import AllocLayout, kept_folders
from daemon.node.volumes import files
from daemon.node.volumes.files import DEPTH_MAX, Names
from plugins import alloc_user, mounts
from plugins.folder import Folder

#: a page shares its connection with the node's heartbeats.
PAGE_BYTES = 512 * 1024
_PIECE_BYTES = 128 * 1024
#: what a piece counts besides its name and data, which limits the files of a page.
_FILE_BYTES = 256


def read_page(layout: AllocLayout, tasks: tuple[str, ...], start: Position) -> DiskPage:
    """The page that begins at this position. Raises: OSError."""
    pieces: list[DiskPiece] = []
    size = 0
    with Folder.at(layout.root) as root, closing(_pieces_from(root, tasks, start)) as remaining:
        user = alloc_user.recorded(root)
        for piece in remaining:
            if size >= PAGE_BYTES:
                return DiskPage(pieces=tuple(pieces), next=piece.at, user=user)
            pieces.append(piece)
            size += len(piece.data) + sum(map(len, piece.at.path)) + _FILE_BYTES
    return DiskPage(pieces=tuple(pieces), user=user)


def _pieces_from(root: Folder, tasks: tuple[str, ...], start: Position) -> Generator[DiskPiece]:
    """The contents of the folders that migrate, from `start` on."""

    def may_enter(parent: Folder, folder: Folder, path: Names) -> bool:
        if len(path) > DEPTH_MAX:
            name = os.fsdecode(path[-1])
            raise OSError(errno.ELOOP, f"directories are nested more than {DEPTH_MAX} deep", name)
        if path == start.path:
            return False  # earlier pages had its contents
        # a volume that is still mounted is no part of the allocation
        return mounts.mount_of(folder) == mounts.mount_of(parent)

    # the writer sets a directory's mode and time when its piece arrives, so that must follow the contents
    walk = files.Walk(start.path, may_enter, directories_last=True)
    for path in sorted(tuple(map(os.fsencode, names)) for names in kept_folders(tasks)):
        parent_name, name = map(os.fsdecode, path)
        if path < start.path[:2] or not _has_folder(root, parent_name):
            continue
        with root.folder(parent_name) as parent:
            if not _has_folder(parent, name):
                continue
            with closing(walk.entries(parent, name, path)) as entries:
                for folder, entry in entries:
                    yield from _pieces_of(folder, entry, start)


def _has_folder(parent: Folder, name: str) -> bool:
    with suppress(FileNotFoundError):
        return stat.S_ISDIR(parent.look(name).st_mode)
    return False


def _pieces_of(parent: Folder, entry: FileEntry, start: Position) -> Iterator[DiskPiece]:
    """One piece for a directory or link, the parts of a regular file, and nothing for other types."""
    piece = DiskPiece(
        at=Position(path=entry.path),
        mode=entry.mode,
        uid=entry.uid,
        gid=entry.gid,
        mod_time_ns=entry.mtime_ns,
        size=entry.size,
        data=entry.link_target,
    )
    if stat.S_ISDIR(entry.mode) or stat.S_ISLNK(entry.mode):
        yield piece
    elif stat.S_ISREG(entry.mode):
        offset = start.offset if entry.path == start.path else 0
        with open(parent.file(os.fsdecode(entry.path[-1])), "rb", buffering=0) as file:
            yield from _parts(file.fileno(), piece, offset)


def _parts(fd: int, piece: DiskPiece, offset: int) -> Iterator[DiskPiece]:
    """A file's data from `offset` on, without its holes.

    The last part ends at the file's size, and may be empty.
    """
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
            names = [os.fsdecode(name) for name in piece.at.path]
            if not names or not all(map(files.is_valid_name, piece.at.path)):
                raise ValueError(f"{'/'.join(names)!r} is not a valid path in an allocation")
            with root.reach(names[:-1], make=0o700) as parent:
                _write(parent, names[-1], piece, owners)
        if page.next is None:
            mounts.sync(root)


def _owners(layout: AllocLayout, root: Folder, user: int | None, uids: list[range]) -> dict[int, int]:
    """Ids that change on the way: the allocation's own user may be that of another allocation here."""
    if user is None or os.geteuid() != 0:
        return {}
    if user == 0:  # the allocation has no user of its own
        alloc_user.share(root)
        return {}
    new_user = alloc_user.own_user(layout.root, uids)
    if new_user is None:
        alloc_user.share(root)
    return {user: new_user or pwd.getpwnam(alloc_user.SHARED).pw_uid}


def _entry_of(piece: DiskPiece, owners: dict[int, int]) -> FileEntry:
    """What this node creates for a piece."""
    mode = piece.mode
    if not (stat.S_ISDIR(mode) or stat.S_ISLNK(mode)):
        # another node must not be able to put a device or a set-uid program of root here
        mode = stat.S_IFREG | (mode & 0o777)
    return FileEntry(
        path=piece.at.path,
        mode=mode,
        uid=owners.get(piece.uid, piece.uid),
        gid=owners.get(piece.gid, piece.gid),
        size=piece.size,
        mtime_ns=piece.mod_time_ns,
        link_target=piece.data if stat.S_ISLNK(mode) else b"",
    )


def _write(parent: Folder, name: str, piece: DiskPiece, owners: dict[int, int]) -> None:
    """Write one piece. A file gets its metadata with its last part."""
    entry = _entry_of(piece, owners)
    if stat.S_ISLNK(entry.mode):
        files.create(parent, name, entry)
        files.set_owner(parent, name, entry)
    elif stat.S_ISDIR(entry.mode):
        with parent.make(name, 0o700) as folder:
            files.set_owner_mode_and_time(folder.fd, entry)
    else:
        with suppress(FileExistsError):  # from an earlier part
            files.create(parent, name, entry)
        with open(parent.file(name, os.O_WRONLY), "wb", buffering=0) as file:
            files.write_at(file.fileno(), piece.data, piece.at.offset)
            if piece.at.offset + len(piece.data) >= entry.size:
                file.truncate(entry.size)
                files.set_owner_mode_and_time(file.fileno(), entry)
