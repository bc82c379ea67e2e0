"""`encamp alloc fs`: the files of an allocation."""

from functools import partial
from typing import Any

import click

from daemon.api.alloc_files import FS_LIST, FS_STAT, FS_STREAM, FileInfo
from daemon.cli.commands.alloc.logs import bytes_option, job_option, lines_option, tail_option
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.logs.options import TAIL_LINES
from daemon.cli.logs.pump import open_source, pump, read_tail
from daemon.cli.lookup import alloc_choice, complete
from daemon.cli.terminal.text import Report, iso, size, table
from daemon.model.errors import InvalidInput


@command("fs", example="encamp alloc fs 8a1f\nencamp alloc fs -f 8a1f alloc/logs/server.stdout.0")
@click.argument("alloc", required=False, shell_complete=complete.allocs)
@click.argument("path", required=False, default="/")
@option("-stat", is_flag=True, help="Show information about the path, not its content.")
@option("-H", "human", is_flag=True, help="Show sizes in KiB, MiB and GiB.")
@option("-f", "follow", is_flag=True, help="Continue to print what is added to the file.")
@tail_option
@lines_option
@bytes_option
@job_option
@json_option
@with_session
def fs(
    session: Session,
    alloc: str | None,
    path: str,
    stat: bool,
    human: bool,
    follow: bool,
    tail: bool,
    lines: int | None,
    count_bytes: int | None,
    job: str,
    as_json: bool,
) -> None:
    """List a directory of an allocation, or print a file. PATH is relative to the allocation's directory."""
    if lines is not None and count_bytes is not None:
        raise InvalidInput("-n and -c are mutually exclusive")
    if job and alloc:
        # With -job the first argument is the path.
        path, alloc = alloc, None
    chosen, _ = alloc_choice.choose(session, job or alloc, job=bool(job))
    at: dict[str, Any] = {"id": chosen.id, "namespace": chosen.namespace, "path": path}
    found = session.call(FS_STAT, **at).files
    if stat or not found or found[0].is_dir:
        listed = found if stat else session.call(FS_LIST, **at).files
        session.show(listed, partial(file_table, human=human), as_json=as_json)
        return
    if tail and lines is None and count_bytes is None:
        lines = TAIL_LINES
    _content(session, at, follow, lines, count_bytes)


def file_table(files: tuple[FileInfo, ...], *, human: bool = False) -> Report:
    """The table of a directory's files: directories first, then by name."""
    rows = [
        [
            each.file_mode,
            size(each.size) if human else str(each.size),
            iso(each.mod_time_ns),
            each.name + ("/" if each.is_dir else ""),
        ]
        for each in sorted(files, key=lambda each: (not each.is_dir, each.name))
    ]
    return table(("Mode", "Size", "Modified Time", "Name"), rows) if rows else ["(empty)"]


def _content(
    session: Session, at: dict[str, Any], follow: bool, lines: int | None, count_bytes: int | None
) -> None:
    show = session.console.write_bytes
    if lines is not None and not follow:
        show(read_tail(session, FS_STREAM, lines, **at))
        return
    source = open_source(session, FS_STREAM, show, lines, count_bytes, follow=follow, **at)
    with source.stream:
        pump([source])
