"""The `archive_command`, and how the node reads what it leaves."""

import struct

from daemon.model.storage.wal_archive import SPOOL, joined
from daemon.node.volumes.spool import log_files, open_spool, segments_in
from daemon.postgres.spool import spool

SIZE = 1 << 20


def archive(folder, number, limit_bytes=1 << 30, suffix=""):
    path = folder / f"00000001{number:016X}{suffix}"
    path.write_bytes(struct.pack("=8xQ16xI", number * SIZE, SIZE).ljust(SIZE, b"\0"))
    spool(path, folder / SPOOL, limit_bytes)


def test_a_full_spool_gives_a_segment_up_which_shows_as_a_gap(tmp_path):
    with open_spool(str(tmp_path)) as folder:
        for number in (1, 2, 3, 4):
            archive(tmp_path, number, limit_bytes=1 if number == 3 else 1000)
        archive(tmp_path, 3, suffix=".partial")
        parts = joined(segments_in(folder, log_files(folder)).values())
    assert [(part.start // SIZE, part.end // SIZE) for part in parts] == [(1, 3), (4, 5)]
