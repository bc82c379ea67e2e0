"""Files with a snapshot of the cluster's state: verifies them, and sends them to the servers."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from daemon.api.snapshots import SNAPSHOT_RESTORE, SnapshotRestored
from daemon.cli.connection.session import Session
from daemon.consensus.snapshot_archive import read_backup
from daemon.model.base import decode
from daemon.model.errors import InvalidInput
from daemon.state.snapshots.summary import Contents


def _pieces(file: Path) -> Iterator[bytes]:
    with open(file, "rb") as opened:
        yield from read_backup(opened, str(file))


def checked(file: Path) -> Contents:
    """What a file contains. Raises: EncampError, if it is damaged."""
    contents = Contents()
    for _ in contents.watch(_pieces(file)):
        pass
    return contents


def send(session: Session, file: Path, **fields: Any) -> SnapshotRestored:
    """Replace the cluster's state. `fields`: those of the request. Raises: EncampError."""
    with session.stream(SNAPSHOT_RESTORE, **fields) as stream:
        for piece in _pieces(file):
            stream.send(piece)
        stream.close_sending()
        answer = stream.recv()
    if answer is None:
        raise InvalidInput("the servers did not confirm the restore; check the state of the cluster")
    return decode(answer, SnapshotRestored)
