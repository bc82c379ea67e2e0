"""`encamp operator debug`: everything that helps to find a fault, in one archive, without secrets."""

import io
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from daemon.api.agent import AGENT_METRICS, AGENT_MONITOR, AGENT_SELF, AGENT_STACKS
from daemon.api.autopilot import AUTOPILOT_GET_CONFIG, SERVER_HEALTH, SERVER_MEMBERS
from daemon.api.operator import SCHEDULER_GET_CONFIG
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, option
from daemon.cli.terminal.text import many
from daemon.model.base import to_json
from daemon.model.errors import EncampError


@command("debug", example="encamp operator debug -duration 30s")
@duration_option("-duration", "How long to capture the log. Default: 5s.", default_s=5.0)
@option(
    "-output",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Default: encamp-debug-TIME.tar.gz.",
)
@with_session
def debug(session: Session, duration_s: float, output: Path | None) -> None:
    """Collect logs, metrics, stacks, the Raft state and the configuration of an agent in one file.

    Secrets in the configuration are omitted. Keys, job files and the data of tasks are not collected. Run the command
    on each machine that matters, and read the file before you share it.
    """
    path = output or Path(time.strftime("encamp-debug-%Y%m%d-%H%M%S.tar.gz"))
    failed = []
    with tarfile.open(path, "x:gz") as archive:
        path.chmod(0o600)
        for name, read in _parts(session, duration_s):
            try:
                data = read()
            except EncampError as error:
                # a part may be missing because of the very fault that somebody is looking for
                data = f"{error}\n".encode()
                name = f"{name}.error"
                failed.append(name)
            entry = tarfile.TarInfo(f"{path.name.removesuffix('.tar.gz')}/{name}")
            entry.size, entry.mtime, entry.mode = len(data), int(time.time()), 0o600
            archive.addfile(entry, io.BytesIO(data))
    session.console.line(f"{path} is written")
    if failed:
        session.console.warn(f"{many(len(failed), 'part')} could not be read: {', '.join(failed)}")


def _parts(session: Session, duration_s: float) -> Iterator[tuple[str, Callable[[], bytes]]]:
    """Name and reader of each file."""

    def answer(method: Any, **fields: Any) -> Callable[[], bytes]:
        return lambda: to_json(session.call(method, **fields), indent=2)

    yield "agent.json", answer(AGENT_SELF)
    yield "metrics.json", answer(AGENT_METRICS)
    yield "stacks.txt", lambda: session.call(AGENT_STACKS).text.encode()
    yield "log.txt", lambda: _log(session, duration_s)
    yield "members.json", answer(SERVER_MEMBERS, allow_stale=True)
    yield "health.json", answer(SERVER_HEALTH)
    yield "autopilot.json", answer(AUTOPILOT_GET_CONFIG, allow_stale=True)
    yield "scheduler.json", answer(SCHEDULER_GET_CONFIG, allow_stale=True)
    yield "metrics-later.json", answer(AGENT_METRICS)


def _log(session: Session, duration_s: float) -> bytes:
    """The agent's recent log, and what it writes during this time."""
    until_s = time.monotonic() + duration_s
    lines = []
    with session.stream(AGENT_MONITOR, log_level="DEBUG", recent=True) as stream:
        while (left_s := until_s - time.monotonic()) > 0:
            try:
                line = stream.recv(left_s)
            except TimeoutError:
                break
            if line is None:
                break
            lines.append(line)
    return b"".join(lines)
