"""Brings a restored base backup to the wanted moment, with the log that the node has put beside it.

Theory: the server recovers alone and without clients, before the database is founded. Every step can be repeated.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from daemon.model.errors import InvalidInput
from daemon.model.storage.wal_archive import REPLAY, SPOOL, TARGET, segment_of
from daemon.postgres.first_process import has_ended, log_line
from daemon.postgres.founding import ready_server
from daemon.postgres.image import Image, as_arguments
from daemon.postgres.presence import Presence
from daemon.postgres.spool import write_durably

_SETTINGS = {
    # it then reads pg_wal
    "restore_command": "false",
    "recovery_target_action": "promote",
    "archive_mode": "off",
    "hot_standby": "off",
    "listen_addresses": "",
    # the segments have holes
    "wal_recycle": "off",
    "logging_collector": "off",
    "log_destination": "stderr",
    "lc_messages": "C",
}
#: its only way to say that nothing was committed after the target.
_NO_LATER_COMMIT = "recovery ended before configured recovery target was reached"


def replay(image: Image, volume: Path, presence: Presence) -> None:
    """Does nothing without such a log. Raises: InvalidInput, Stopped."""
    folder = volume / SPOOL / REPLAY
    if not folder.exists():
        return
    # otherwise a server has already gone on with this data
    if (image.data / "backup_label").exists() or (image.data / "recovery.signal").exists():
        _move_log(folder, image.data / "pg_wal")
        target = (folder / TARGET).read_text() if (folder / TARGET).exists() else ""
        log_line(f"replaying the archived log until {target or 'its end'}")
        complaints = _recover(image, target, presence)
        if _NO_LATER_COMMIT in complaints:
            complaints = _recover(image, "", presence)
        if complaints:
            raise InvalidInput(
                "the archived log cannot be replayed, for the reason above; restore another time"
            )
    shutil.rmtree(folder)


def _move_log(folder: Path, pg_wal: Path) -> None:
    for path in sorted(folder.glob("[0-9A-F]*")):
        if not (pg_wal / path.name).exists():
            content = path.read_bytes()
            size_bytes = 0 if path.suffix else segment_of(content).size_bytes
            write_durably(pg_wal / path.name, content, size_bytes=size_bytes)
        path.unlink()


def _recover(image: Image, target: str, presence: Presence) -> str:
    """Returns the server's log if it has failed, and else ""."""
    write_durably(image.data / "recovery.signal", b"")
    settings = _SETTINGS | ({"recovery_target_time": target} if target else {})
    with tempfile.TemporaryFile("w+", errors="replace", dir="/dev/shm") as log:
        server = subprocess.Popen(
            [*image.server(), *as_arguments(settings)], stderr=log, start_new_session=True
        )
        presence.wait(lambda: has_ended(server) or ready_server(image.data, server.pid))
        has_recovered = not has_ended(server)
        if has_recovered:
            os.kill(server.pid, signal.SIGINT)
            presence.wait(lambda: has_ended(server), may_stop=False)
        log.seek(0)
        text = log.read()
    sys.stderr.write(text)
    return "" if has_recovered else text or "it was killed"
