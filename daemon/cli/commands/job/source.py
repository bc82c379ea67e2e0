"""`encamp job source`: gives back the Compose files of a job."""

import os
import shlex
from contextlib import ExitStack, suppress
from pathlib import Path

import click

from daemon.api.jobs import JOB_FILES
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import clean
from daemon.compose.kept_files import option_words
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.releases.project_files import ProjectFile

#: below it are the files from outside of the project's folder.
_OUTSIDE = "_outside"


@command("source", example="encamp job source photos\nencamp job source -version 3 photos /srv/stacks/photos")
@click.argument("job", shell_complete=complete.jobs)
@click.argument("folder", metavar="[DIR]", required=False, type=click.Path(path_type=Path))
@option(
    "-version",
    type=click.IntRange(min=0),
    default=None,
    metavar="N",
    help="Version whose files to write. Default: the latest.",
)
@with_session
def source(session: Session, job: str, folder: Path | None, version: int | None) -> None:
    """Write the Compose files and env files from which a job was submitted into DIR.

    DIR is by default a folder with the job's name. If it has one of the files with other content, nothing is written.
    With ACLs, the token must be able to read the variables of the job and of all its services.
    """
    stub = resolve.job(session, job)
    answer = session.call(
        JOB_FILES, id=stub.id, namespace=stub.namespace, version=-1 if version is None else version
    )
    folder = folder or Path(stub.id.replace("/", "_").lstrip("."))
    write_files(folder, answer.files.files)

    def locate(path: str) -> str:
        return str(folder / _inner(path))

    lines = [f'The files of version {answer.version} of job "{stub.id}":']
    for file in answer.files.files:
        origin = f" (was {file.path})" if os.path.isabs(file.path) else ""
        lines.append(f"  {locate(file.path)}{origin}")
    words = ["encamp", "job", "plan", "-name", stub.id]
    if stub.namespace != "default":
        words += ["-namespace", stub.namespace]
    words += [*option_words(answer.files, locate), locate(answer.files.files[0].path)]
    lines.append(f"To compare them with the job, run: {shlex.join(words)}")
    session.console.lines(map(clean, lines))


def _inner(path: str) -> Path:
    return Path(_OUTSIDE, path.lstrip("/")) if os.path.isabs(path) else Path(path)


def write_files(folder: Path, files: tuple[ProjectFile, ...]) -> None:
    """All of them or none, and only their owner can read them. Raises: InvalidInput, Conflict, OSError."""
    if not all(file.has_plain_path for file in files):
        raise InvalidInput("the stored files have a path that leads out of their folder; nothing was written")
    missing = [file for file in files if not _is_there(folder, file)]
    with ExitStack() as undo:
        for file in missing:
            path = folder / _inner(file.path)
            for parent in reversed(path.parents):
                if not parent.is_dir():
                    parent.mkdir()
                    undo.callback(_remove_if_empty, parent)
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            undo.callback(path.unlink)
            with open(descriptor, "wb") as opened:
                opened.write(file.content)
        undo.pop_all()


def _is_there(folder: Path, file: ProjectFile) -> bool:
    """Raises: Conflict, if something else is in its way."""
    inner = _inner(file.path)
    path = folder / inner
    advice = "nothing was written, so name another directory"
    for part in (inner, *inner.parents[:-1]):
        if (folder / part).is_symlink():
            raise Conflict(clean(f"{folder / part} is a link; {advice}"))
    if path.exists() and not (path.is_file() and path.read_bytes() == file.content):
        raise Conflict(clean(f"{path} exists with other content; {advice}"))
    return path.exists()


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()
