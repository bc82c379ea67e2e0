"""Reads a job file for run, plan and validate: from a path or stdin, with variables; shows errors and warnings.

Only this module of the command line uses the parser of job files. The parser is imported when a file is read.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from daemon.cli.console import Console
from daemon.cli.framework import option
from daemon.cli.settings import Settings
from daemon.cli.text import many
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.job import Job, JobSource
from daemon.model.text import NotText, read_text

if TYPE_CHECKING:
    from daemon.jobspec.parse import ParseResult

#: no job file written by hand is this large; a wrong file is refused before it is parsed.
FILE_BYTES_MAX = 4 * 1024 * 1024


class BadJobFile(EncampError):
    """The job file has errors, which have been shown already."""

    code = "invalid"


def file_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options of all commands that read a job file."""
    for wrap in (
        option("-hcl1", "hcl1", is_flag=True, help="Parse the file in the classic dialect (HCL1)."),
        option("-json", "json_input", is_flag=True, help="Parse the file as JSON."),
        option(
            "-var-file",
            "var_files",
            multiple=True,
            metavar="FILE",
            help="File with values of variables. Can be repeated.",
        ),
        option(
            "-var",
            "variables",
            multiple=True,
            metavar="NAME=VALUE",
            help="Value of a variable. Can be repeated.",
        ),
        click.argument("file", metavar="FILE", shell_complete=_complete_file),
    ):
        function = wrap(function)
    return function


def _complete_file(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[Any]:
    from click.shell_completion import CompletionItem

    return [CompletionItem(incomplete, type="file")]


def read_file(file: str) -> tuple[str, bytes]:
    """(name, content) of a job file; `-` is stdin.

    Raises: InvalidInput for a URL or a directory; OSError.
    """
    if file == "-":
        return "<stdin>", sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
    if file.startswith(("http://", "https://")):
        raise InvalidInput(f"{file}: URLs are not supported; use `curl -fsS {file} | encamp job run -`")
    path = Path(file)
    if path.is_dir():
        raise InvalidInput(f"{file} is a directory; specify a job file")
    with path.open("rb") as opened:
        return file, opened.read(FILE_BYTES_MAX + 1)


def assignment(text: str) -> tuple[str, str]:
    """Split `NAME=VALUE` into name and value.

    Raises: InvalidInput.
    """
    name, equals, value = text.partition("=")
    if not equals or not name.strip():
        raise InvalidInput(f"-var {text!r}: write it as NAME=VALUE")
    return name.strip(), value


def _variables(path: Path) -> str:
    """The text of a file with variables. Raises: InvalidInput, OSError."""
    try:
        return read_text(path.read_bytes())
    except NotText as error:
        raise InvalidInput(f"{path}: {error.message}") from None


def parse(
    file: str, variables: Sequence[str], var_files: Sequence[str], json_input: bool, hcl1: bool
) -> ParseResult:
    """Read and parse a job file; prints nothing.

    Raises: OSError; InvalidInput.
    """
    from daemon.jobspec.parse import parse_job

    # nothing here becomes garbage before the command ends, and collections would take half the time of a large file
    gc.set_threshold(100_000, 50, 100)
    name, data = read_file(file)
    return parse_job(
        data,
        filename=name,
        variables=dict(assignment(each) for each in variables),
        var_files=[(each, _variables(Path(each))) for each in var_files],
        environment=dict(os.environ),
        json=json_input,
        hcl1=hcl1,
    )


def load(
    console: Console,
    settings: Settings,
    *,
    file: str,
    variables: Sequence[str],
    var_files: Sequence[str],
    json_input: bool,
    hcl1: bool,
) -> tuple[Job, JobSource]:
    """The job of a file, with region and namespace from the flags. Prints the warnings.

    If the file names a region, the whole command goes there, unless a flag names another one. If it names no
    node pool, the job has none, and the servers choose that of its namespace.
    Raises: BadJobFile after it has printed the errors.
    """
    result = parse(file, variables, var_files, json_input, hcl1)
    if result.diagnostics:
        show(console, result)
    if result.job is None or any(each.is_error for each in result.diagnostics):
        count = sum(each.is_error for each in result.diagnostics)
        raise BadJobFile(f"{file} was refused: {many(count, 'error')}; nothing was submitted")
    job = msgspec.structs.replace(placed_by_flags(result.job, settings), node_pool=result.node_pool)
    settings.region = settings.region or result.region
    return job, result.source


def show(console: Console, result: ParseResult) -> None:
    """Print all errors and warnings, with their positions, to stderr."""
    from daemon.jobspec.diagnostics import render

    console.note(render(result.diagnostics))


def placed_by_flags(job: Job, settings: Settings) -> Job:
    """Apply -region and -namespace, which override the job file."""
    changes = {}
    if settings.region:
        changes["region"] = settings.region
    if settings.namespace and settings.namespace != "*":
        changes["namespace"] = settings.namespace
    return msgspec.structs.replace(job, **changes) if changes else job
