"""Writes a base backup to stdout, as an archive of the whole volume. The node runs it in the primary's container.

Theory: pg_basebackup can write one archive only if it fetches the log at its end, so a temporary slot keeps that log
until then. The result starts like the data of a server that has crashed, with or without Patroni.
"""

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import IO, Any

import msgspec
import psycopg

from daemon.model.storage.database import Briefing
from daemon.postgres import roles
from daemon.postgres.configuration import FOLDER, PATRONI_FILE
from daemon.postgres.first_process import forget_client_variables
from daemon.postgres.node import SECRETS

_OPTIONS = ("--pgdata=-", "--format=tar", "--wal-method=fetch", "--checkpoint=fast", "--no-manifest")
_BUFFER_BYTES = 1 << 20


def main() -> None:
    briefing = msgspec.json.decode((SECRETS / "postgres.json").read_bytes(), type=Briefing)
    server = json.loads(PATRONI_FILE.read_bytes())["postgresql"]
    data = Path(server["data_dir"])
    if (data / "standby.signal").exists():
        sys.exit("this instance is not the primary now")
    _log_in(server, briefing.password)
    with psycopg.connect(replication="true", autocommit=True) as connection:
        connection.execute(
            f"CREATE_REPLICATION_SLOT backup_{os.urandom(8).hex()} TEMPORARY PHYSICAL RESERVE_WAL"
        )
        command = [f"{server['bin_dir']}/pg_basebackup", *_OPTIONS, "--no-password"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as copying:
            assert copying.stdout is not None
            _write_archive(copying.stdout, data, Path(briefing.volume_path).resolve())
    sys.exit(copying.returncode)


def _log_in(server: dict[str, Any], password: str) -> None:
    """Set the variables from which both connections are made."""
    forget_client_variables()
    os.environ.update(
        PGHOST=str(FOLDER),
        PGPORT=server["listen"].rpartition(":")[2],
        PGUSER=roles.REPLICATION,
        PGPASSWORD=password,
        PGCONNECT_TIMEOUT="30",
        PGCLIENTENCODING="UTF8",
        # the connection with the slot only waits
        PGOPTIONS="-c idle_session_timeout=0",
    )


def _write_archive(of_data: IO[bytes], data: Path, volume: Path) -> None:
    """Put the files at the place of the data directory, below folders like those that the volume has."""
    place = data.relative_to(volume)
    sizes: dict[str, Any] = {"bufsize": 1 << 16, "copybufsize": _BUFFER_BYTES, "stream": True}
    with (
        tarfile.open(fileobj=of_data, mode="r|", **sizes) as source,
        tarfile.open(fileobj=sys.stdout.buffer, mode="w|", **sizes) as archive,
    ):
        for folder in (*reversed(place.parents), place):
            archive.add(volume / folder, str(folder), recursive=False)
        while member := source.next():
            member.name = str(place / member.name)
            archive.addfile(member, source.extractfile(member) if member.isreg() else None)


if __name__ == "__main__":
    try:
        main()
    except (OSError, psycopg.Error, tarfile.TarError) as error:
        sys.exit(str(error))
