"""The server's `archive_command`: copies a file of the log into the spool. Its arguments: both paths, and a limit.

Theory: a server keeps its log until this succeeds, and stops when its disk is full. So beyond the limit a segment is
given up, which the servers see as a gap. A segment that was finished early ends with zeros, which are left out.
"""

import os
import shutil
import sys
from pathlib import Path


def spool(source: Path, folder: Path, limit_bytes: int) -> None:
    if source.suffix not in ("", ".history"):
        return  # the next timeline's first segment has all of a `.partial` one
    if not source.suffix and _is_full(folder, limit_bytes):
        print(f"encamp: the archive is too far behind, and will lack {source.name}", file=sys.stderr)
        return
    write_durably(
        folder / source.name, source.read_bytes().rstrip(b"\0"), written_ns=source.stat().st_mtime_ns
    )


def _is_full(folder: Path, limit_bytes: int) -> bool:
    used_bytes = 0
    for path in folder.iterdir():
        try:
            used_bytes += path.stat().st_size
        except FileNotFoundError:
            continue  # it was just uploaded
    return used_bytes >= min(limit_bytes, shutil.disk_usage(folder).free)


def write_durably(path: Path, content: bytes, *, size_bytes: int = 0, written_ns: int = 0) -> None:
    """`size_bytes`: zeros follow up to that."""
    draft = path.with_name("encamp-draft")
    with draft.open("wb") as file:
        file.write(content)
        file.truncate(max(size_bytes, len(content)))
        if written_ns:
            os.utime(file.fileno(), ns=(written_ns, written_ns))
        os.fsync(file.fileno())
    draft.rename(path)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


if __name__ == "__main__":
    spool(Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]))
