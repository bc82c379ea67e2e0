"""Downloads the cluster's state from a backup target, with the cluster key alone."""

import asyncio
import os
import tempfile
from pathlib import Path

from daemon.consensus.snapshot_file import FileWriter, read_pieces
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.storage.backup import RepositoryAccess, location_of, state_folder
from daemon.model.storage.snapshots import Snapshot, of_one_cluster
from daemon.restic.client import STATE_FILE, MissingRepository, Restic, WrongPassword, state_password
from daemon.rpc.cluster_key import derive
from daemon.rpc.keys import read_keys


def download(
    repository: str, file: Path, key_path: Path, *, region: str, snapshot: str, cluster: str
) -> list[Snapshot]:
    """Write a snapshot, or the `latest`, to a file. Returns all that the target has. Raises: EncampError."""
    location = location_of(repository, state_folder(region or "global"))
    restic, listed = _opened(location, key_path)
    if snapshot == "latest":
        snapshot = of_one_cluster(listed, cluster)[-1].id
    with tempfile.TemporaryFile(dir=file.parent) as data:
        asyncio.run(restic.dump(snapshot, STATE_FILE, data))
        data.seek(0)
        with FileWriter(file) as writer:
            for piece in read_pieces(data, location):
                writer.add(piece)
            writer.finish()
    return listed


def _opened(location: str, key_path: Path) -> tuple[Restic, list[Snapshot]]:
    """The repository with the first key that opens it, and its snapshots. Raises: EncampError."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("RESTIC_PASSWORD", "RESTIC_REPOSITORY"))
    }
    keys = read_keys(key_path).cluster
    if not keys:
        raise InvalidInput(f"{key_path} has no cluster key; use the key file that the servers had last")
    for key in derive(keys).wrapping:
        restic = Restic(
            RepositoryAccess(location=location, password=state_password(key), environment=environment)
        )
        try:
            return restic, asyncio.run(restic.snapshots())
        except WrongPassword:
            continue
        except MissingRepository:
            raise NotFound(
                f"there is no state at {location}. Name the `repository` of the backup target, mount it if it is a "
                "share, and add -region for a region other than global"
            ) from None
    raise InvalidInput(
        f"no cluster key in {key_path} opens {location}; use the key file that the servers had last"
    )
