"""The files of the audit log: appends whole lines, rotates, and reads the newest lines of all files.

Theory: `audit.log` is renamed to `audit-TIME.log` when it is too large or too old. The path is checked before each
change, so another program may move the file, too. A cursor is the hash of a line: it stays valid through any rotation.
"""

import errno
import glob
import hashlib
import os
import re
import stat
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, suppress
from datetime import datetime
from functools import partial
from itertools import takewhile
from pathlib import Path

import msgspec

from daemon.api.audit import AUDIT_LINES_MAX, AuditLines
from daemon.config.settings import AuditSettings
from daemon.model.base import NS_PER_S

#: bytes of one server's lines in an answer.
READ_BYTES_MAX = 4 << 20
#: with less free space, the lines of the changes in progress might not fit.
FREE_BYTES_MIN = 1 << 20
_PIECE = 1 << 16
_CREATED = re.compile(rb'\{"created_at":"(\d{4}-\d\d-\d\dT[\d:.]{18}Z)"')


class AuditFile:
    """The file that is being written. All methods raise OSError."""

    def __init__(self, settings: AuditSettings) -> None:
        self._settings = settings
        self.path = Path(settings.path)
        self._fd = -1
        self._begun_ns = 0

    def check(self, wall_ns: int) -> None:
        """Make sure that a line could be appended now."""
        self._ready(wall_ns)
        disk = os.fstatvfs(self._fd)
        if disk.f_blocks and disk.f_bavail * disk.f_frsize < FREE_BYTES_MIN:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def append(self, line: bytes, wall_ns: int) -> None:
        """Write a whole line, or nothing."""
        size = self._ready(wall_ns)
        if os.write(self._fd, line) < len(line):
            os.ftruncate(self._fd, size)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._begun_ns = self._begun_ns if size else wall_ns

    def close(self) -> None:
        """Idempotent."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def _ready(self, wall_ns: int) -> int:
        """Open or rotate the file, if necessary. Returns its size."""
        try:
            is_open = self._fd >= 0 and os.path.samestat(os.fstat(self._fd), self.path.stat())
        except FileNotFoundError:
            is_open = False
        if not is_open:
            self._open(wall_ns)
        size, settings = os.fstat(self._fd).st_size, self._settings
        is_old = 0 < settings.rotate_duration_s * NS_PER_S <= wall_ns - self._begun_ns
        if not size or not (is_old or 0 < settings.rotate_bytes <= size):
            return size
        older = rotated(self.path)
        # the names must keep their order when the clock is set back
        number = max(wall_ns, _number(self.path, older[-1]) + 1 if older else 0)
        self.path.rename(self.path.with_name(f"{self.path.stem}-{number:019d}{self.path.suffix}"))
        self._open(wall_ns)
        for each in (
            older[: max(0, len(older) + 1 - settings.rotate_max_files)] if settings.rotate_max_files else ()
        ):
            each.unlink(missing_ok=True)
        return 0

    def _open(self, wall_ns: int) -> None:
        self.close()
        self.path.parent.mkdir(
            parents=True, exist_ok=True, mode=0o700 if self._settings.mode == "0600" else 0o755
        )
        mode = int(self._settings.mode, 8)
        self._fd = os.open(self.path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_NONBLOCK, mode)
        try:
            found = os.fstat(self._fd)
            if not stat.S_ISREG(found.st_mode):
                raise OSError(errno.EINVAL, "Not a regular file")
            if stat.S_IMODE(found.st_mode) != mode:
                os.fchmod(self._fd, mode)
            # after a crash of the machine, the last line may be incomplete
            if found.st_size and os.pread(self._fd, 1, found.st_size - 1) != b"\n":
                os.write(self._fd, b"\n")
            self._begun_ns = _time_ns(os.pread(self._fd, 64, 0)) or wall_ns
        except OSError:
            self.close()
            raise


def _time_ns(line: bytes) -> int:
    with suppress(ValueError):
        if found := _CREATED.match(line):
            return int(datetime.fromisoformat(found[1].decode()).timestamp() * NS_PER_S)
    return 0


def rotated(path: Path) -> list[Path]:
    """The earlier files, oldest first."""
    return sorted(path.parent.glob(f"{glob.escape(path.stem)}-{'[0-9]' * 19}{glob.escape(path.suffix)}"))


def _number(path: Path, earlier: Path) -> int:
    return int(earlier.name[len(path.stem) + 1 :][:19])


def read(path: Path, count: int, after: str | None) -> AuditLines:
    """The lines after a cursor or, without one, the last `count`. Raises: OSError."""
    lines: list[bytes] = []
    cursor, size, is_cut = "", 0, False
    with closing(_newest_first(path)) as newest:
        for each in newest:
            mark = hashlib.blake2b(each, digest_size=12).hexdigest()
            cursor, size = cursor or mark, size + len(each)
            if mark == after or (after is None and len(lines) >= count):
                break
            if is_cut := len(lines) >= AUDIT_LINES_MAX or size > READ_BYTES_MAX:
                break
            lines.append(each)
    return AuditLines(lines=tuple(reversed(lines)), cursor=cursor or after or "", is_cut=is_cut)


def _newest_first(path: Path) -> Generator[bytes]:
    """The complete lines of all files. The current file is opened before the others are listed, so that a rotation in
    between loses none of them."""
    with ExitStack() as files:
        current, earlier = _opened(path, files), rotated(path)
        if current is not None:
            earlier = list(takewhile(partial(_is_other, os.fstat(current)), earlier))
            yield from _backwards(current)
    for each in reversed(earlier):
        with ExitStack() as files:
            if (fd := _opened(each, files)) is not None:
                yield from _backwards(fd)


def _opened(path: Path, files: ExitStack) -> int | None:
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    except FileNotFoundError:
        return None
    files.callback(os.close, fd)
    return fd


def _is_other(current: os.stat_result, path: Path) -> bool:
    with suppress(FileNotFoundError):
        return not os.path.samestat(current, path.stat())
    return True


def _backwards(fd: int) -> Iterator[bytes]:
    rest = b""
    for end in range(os.fstat(fd).st_size, 0, -_PIECE):
        begin = max(0, end - _PIECE)
        lines = (os.pread(fd, end - begin, begin) + rest[:_PIECE]).split(b"\n")
        rest = lines.pop(0) if begin else b""
        yield from filter(_is_whole, reversed(lines))


def _is_whole(line: bytes) -> bool:
    try:
        return bool(_CREATED.match(line)) and bool(msgspec.json.decode(line))
    except ValueError, msgspec.DecodeError:
        return False
