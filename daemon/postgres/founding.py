"""What only the first member does, once: it creates the database or adopts it, and adds encamp's roles."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

from daemon.model.errors import InvalidInput
from daemon.postgres import roles, volume
from daemon.postgres.first_process import has_ended
from daemon.postgres.image import Image, as_arguments
from daemon.postgres.presence import Presence

_FOR_ROLES = {"exit_on_error": "on", "default_transaction_read_only": "off", **roles.QUIET}


def create(image: Image, presence: Presence) -> None:
    """Let the image's entrypoint make the database, and stop the server with which it ends. Raises: InvalidInput.

    A stop must wait for this, since the next start would take half of the first-start scripts' work for all of it.
    """
    entrypoint = subprocess.Popen([*image.command, "-c", "listen_addresses="], start_new_session=True)
    volume.become_owner()
    presence.wait(lambda: has_ended(entrypoint) or ready_server(image.data, entrypoint.pid), may_stop=False)
    server = ready_server(image.data, entrypoint.pid)
    if server is None:
        raise InvalidInput(
            f"the image's entrypoint ended with status {entrypoint.returncode} before it had started the "
            "database; its reason is above"
        )
    os.kill(server, signal.SIGINT)
    presence.wait(lambda: has_ended(entrypoint), may_stop=False)


def ready_server(data: Path, session: int) -> int | None:
    """Its process, once it is ready. The server for the scripts is in another session, as pg_ctl starts it."""
    with contextlib.suppress(OSError, ValueError):
        pid, *_, status = (data / "postmaster.pid").read_text().splitlines()
        if status.strip() == "ready" and os.getsid(int(pid)) == session:
            return int(pid)
    return None


def adopt(image: Image, settings: Mapping[str, str], statements: str, presence: Presence) -> None:
    """Run the SQL for the roles in single-user mode, which needs nobody's password. Raises: InvalidInput, Stopped."""
    standby_signal = image.data / "standby.signal"
    if standby_signal.exists() and settings["primary_conninfo"]:
        raise InvalidInput(
            f"{image.data} is a standby of another server; promote it first, with pg_promote()"
        )
    standby_signal.unlink(missing_ok=True)
    command = [*image.server("--single"), *as_arguments(_FOR_ROLES), "postgres"]
    server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    assert server.stdin is not None
    with contextlib.suppress(BrokenPipeError), server.stdin:
        server.stdin.write(statements.encode())
    presence.wait(lambda: has_ended(server))
    if server.returncode:
        raise InvalidInput("cannot add encamp's roles through the database `postgres`; the reason is above")
