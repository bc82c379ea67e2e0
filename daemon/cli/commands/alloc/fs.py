"""`encamp alloc fs`: the files of an allocation."""

from functools import partial
from typing import Any

import click

from daemon.api.alloc_files import FS_LIST, FS_STAT, FS_STREAM, FileInfo
from daemon.cli.commands.alloc.logs import bytes_option, job_option, lines_option, tail_option
from daemon.cli.connection.node_stream import NodeStream
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.logs.options import TAIL_LINES
from daemon.cli.lookup import alloc_choice, complete
from daemon.cli.terminal.tail import last_lines
from daemon.cli.terminal.text import Report, iso, size, table
from daemon.model.errors import InvalidInput

#: the ends of a file that are fetched in turn, until one has the wanted lines: 64 KiB to 64 MiB.
_TAIL_BYTES = tuple(64 * 1024 * 4**step for step in range(6))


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
    if lines is not None:
        at["offset"] = _print_tail(session, at, lines, found[0].size)
    elif count_bytes is not None:
        at |= {"offset": count_bytes, "origin": "end"}
    if follow or lines is None:
        with NodeStream(session, FS_STREAM, follow=follow, **at) as stream:
            for data in iter(stream.recv, None):
                session.console.write_bytes(data)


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


def _print_tail(session: Session, at: dict[str, Any], lines: int, size_bytes: int) -> int:
    """Print the last lines of a file. Returns the offset after them."""
    for tail_bytes in _TAIL_BYTES:
        begin = max(0, size_bytes - tail_bytes)
        with NodeStream(session, FS_STREAM, offset=begin, **at) as stream:
            data = b"".join(iter(stream.recv, None))
        shown = last_lines(data, lines)
        if not begin or len(shown) < len(data):
            break
    session.console.write_bytes(shown)
    return begin + len(data)
