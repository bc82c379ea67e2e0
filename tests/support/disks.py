"""Small disks of their own for agents, which can be full and which can fail: a file behind a loop device, with ext4.

A disk fails for real: the device loses its size, so that the kernel refuses every access beyond the first sector. What
was in its caches and not yet synced is lost then, and `fsync` says so.
"""

import fcntl
import os
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# linux/loop.h
_SET_STATUS, _GET_STATUS = 0x4C04, 0x4C05
_INFO_BYTES = 232
_SIZE_LIMIT = slice(32, 40)
# linux/ext4.h
_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, 2


class Disk:
    """A disk that is mounted at `place`. Made by `disk`, which also removes it."""

    def __init__(self, place: Path, size_mb: int, file_system: str = "ext4") -> None:
        self.place = place
        self._image = place.with_name(f"{place.name}.disk")
        self._filler = place / "filler"
        self.is_broken = False
        place.mkdir(mode=0o700, parents=True)
        with self._image.open("wb") as image:
            image.truncate(size_mb << 20)
        without_reserve = ["-m", "0"] if file_system == "ext4" else []
        subprocess.run([f"mkfs.{file_system}", "-q", *without_reserve, str(self._image)], check=True)

    def mount(self) -> None:
        """Put it in its place."""
        subprocess.run(["mount", "-o", "loop", str(self._image), str(self.place)], check=True)

    def unmount(self) -> None:
        """Take it out; who still uses it does so until the end of its life."""
        subprocess.run(["umount", "-l", str(self.place)], capture_output=True, check=False)

    def fill(self) -> None:
        """Take all the space that is left."""
        with suppress(OSError), self._filler.open("wb", buffering=0) as file:
            # space that is only reserved takes no time, and no room in the image
            with suppress(OSError):
                os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(self.place).free)
            file.seek(0, os.SEEK_END)
            while file.write(b"\0" * 4096):
                pass

    def free(self) -> None:
        """Give the space back, if it was taken."""
        self._filler.unlink(missing_ok=True)

    def fail(self) -> None:
        """From now on every access fails."""
        self.is_broken = True
        self._limit(512)

    def lose_power(self) -> None:
        """From now on nothing reaches the disk, not even its journal. `replug` shows what is left."""
        self.is_broken = True
        root = os.open(self.place, os.O_RDONLY)
        try:
            fcntl.ioctl(root, _SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))
        finally:
            os.close(root)

    def replug(self) -> None:
        """The disk answers again, with what had reached it. Whoever used it must have ended."""
        self._limit(0)
        subprocess.run(["umount", str(self.place)], check=True)
        # a container of another test may hold the broken file system: the same image would lead to that one again
        again = self._image.with_suffix(f"{self._image.suffix}+")
        subprocess.run(["cp", "--sparse=always", str(self._image), str(again)], check=True)
        again.replace(self._image)
        self.mount()
        self.is_broken = False

    def _limit(self, size: int) -> None:
        """Bytes that the device has; 0: all of the file."""
        mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
        device = next(words[0] for words in mounts if words[1] == str(self.place))
        with open(device, "r+b", buffering=0) as loop:
            info = bytearray(_INFO_BYTES)
            fcntl.ioctl(loop, _GET_STATUS, info)
            info[_SIZE_LIMIT] = size.to_bytes(8, "little")
            fcntl.ioctl(loop, _SET_STATUS, bytes(info))


@contextmanager
def disk(place: Path, size_mb: int, file_system: str = "ext4") -> Iterator[Disk]:
    """A disk of its own for a directory, for a while."""
    made = Disk(place, size_mb, file_system)
    try:
        made.mount()
        yield made
    finally:
        made.unmount()
