"""Reads a job file for run, plan and validate: from a path or stdin, with variables; shows errors and warnings.

Only this module of the command line uses the parser of job files. The parser is imported when a file is read.
"""

import gc
import os
import re
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import click
import msgspec
lazy from click.shell_completion import CompletionItem

from daemon.cli.connection.settings import Settings
from daemon.cli.framework import option, option_group
from daemon.cli.project_folder import compose_file_in, note_context, to_option
from daemon.cli.terminal.console import Console
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.job import Job, JobSource
from daemon.model.text import text_of
lazy from daemon.cli.compose.facts import cluster_facts
lazy from daemon.cli.connection import connect
lazy from daemon.cli.terminal.text import many
lazy from daemon.compose.facts import ClusterFacts, LookUp, offline
lazy from daemon.compose.project import Options
lazy from daemon.compose.read import ComposeResult, read_compose
lazy from daemon.jobspec.diagnostics import render
lazy from daemon.jobspec.parse import ParseResult, parse_job

if TYPE_CHECKING:
    from daemon.compose.plan import ProjectPlan

#: no job file written by hand is this large; a wrong file is refused before it is parsed.
FILE_BYTES_MAX = 4 * 1024 * 1024
#: a job file may have any name, and may contain a Compose file in a template.
_JOB = re.compile(rb'^\s*job\s+"|\A\s*\{\s*"(Job|job|ID)"', re.MULTILINE)
_SERVICES = re.compile(rb"^services:", re.MULTILINE)
#: the parameters of `file_options`, except for the file.
OPTIONS = ("variables", "var_files", "json_input", "hcl1", "overrides", "to", "name", "env_files", "profiles")


class BadJobFile(EncampError):
    """The job file has errors, which have been shown already."""

    code = "invalid"


class Loaded(NamedTuple):
    """What a file says. `plan`: what else a Compose project needs. `file`: as the user has named it."""

    job: Job
    source: JobSource
    plan: "ProjectPlan | None"  # noqa: UP037
    file: str = "-"


var_option = option(
    "-var", "variables", multiple=True, metavar="NAME=VALUE", help="Value of a variable. Can be repeated."
)
var_file_option = option(
    "-var-file",
    "var_files",
    multiple=True,
    metavar="FILE",
    help="File with values of variables. Can be repeated.",
)


def file_options(function: Callable[..., Any], *, is_required: bool = True) -> Callable[..., Any]:
    """The options of all commands that read a job file."""
    of_job_files = option_group(
        var_file_option,
        option("-json", "json_input", is_flag=True, help="Parse the file as JSON."),
        option("-hcl1", "hcl1", is_flag=True, help="Parse the file in the classic dialect (HCL1)."),
    )
    return compose_options(of_job_files(function), is_required=is_required)


def compose_options(function: Callable[..., Any], *, is_required: bool = True) -> Callable[..., Any]:
    """The options of `file_options` that apply to a Compose file."""
    file_argument = click.argument(
        "file",
        metavar="FILE" if is_required else "[FILE]",
        required=False,
        callback=partial(_main_file, is_required=is_required),
        shell_complete=_complete_file,
    )
    return file_argument(project_options(function))


#: those of `compose_options` without the argument FILE.
project_options = option_group(
    var_option,
    to_option,
    option(
        "-f",
        "overrides",
        help="Compose: a file that overrides FILE, or stands for it. Can be repeated.",
        is_eager=True,
        multiple=True,
        metavar="FILE",
    ),
    option(
        "-name",
        default="",
        metavar="NAME",
        help="Compose: name of the project, and so of the job.",
    ),
    option(
        "-env-file",
        "env_files",
        help="Compose: read variables from this file, not from .env.",
        multiple=True,
        metavar="FILE",
    ),
    option(
        "-profile",
        "profiles",
        multiple=True,
        metavar="NAME",
        help="Compose: enable a profile. Can be repeated.",
    ),
)


def _main_file(
    ctx: click.Context, param: click.Parameter, file: str | None, *, is_required: bool
) -> str | None:
    """As in Compose, it may be the first -f, or the Compose file of a folder."""
    if file is None and ctx.params.get("overrides"):
        file, *ctx.params["overrides"] = ctx.params["overrides"]
    if file is None and ctx.command.name == "deploy":
        file = "."
    if file is None and is_required and not ctx.resilient_parsing:
        raise click.MissingParameter(ctx=ctx, param=param)
    if file and os.path.isdir(file):
        file = compose_file_in(file) or file
    if file:
        note_context(ctx, file)
    return file


discard_option = option(
    "-discard", "discards", is_flag=True, help="Compose: accept a change that leaves a service's data behind."
)

share_data_option = option(
    "-share-data",
    "shares_data",
    is_flag=True,
    help="Compose: accept that a service with data begins to use `order: start-first`.",
)
adopt_option = option(
    "-adopt", "adopts", is_flag=True, help="Compose: take over the project with its data from Docker Compose."
)
prefer_option = option(
    "-prefer",
    type=click.Choice(["folder", "service"]),
    help="Compose: who wins if your changes to a mounted path conflict with what a service has written.",
)
pull_option = option(
    "-pull",
    is_flag=True,
    help="Take the newest image of each name from its registry, also as the base of a build.",
)


def _complete_file(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[Any]:
    return [CompletionItem(incomplete, type="file")]


def read_file(file: str) -> tuple[str, bytes]:
    """(name, content) of a job file; `-` is stdin.

    Raises: InvalidInput for a URL or a directory; OSError.
    """
    if file == "-":
        return "<stdin>", sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
    if file.startswith(("http://", "https://")):
        raise InvalidInput(f"{file}: URLs are not supported; use `curl -fsS {file} | encamp job run -`")
    if os.path.isdir(file):
        raise InvalidInput(f"{file} is a directory; specify a job file")
    with open(file, "rb") as opened:
        return file, opened.read(FILE_BYTES_MAX + 1)


def assignment(text: str) -> tuple[str, str]:
    """Split `NAME=VALUE` into name and value.

    Raises: InvalidInput.
    """
    name, equals, value = text.partition("=")
    if not equals or not name.strip():
        raise InvalidInput(f"-var {text!r}: write it as NAME=VALUE")
    return name.strip(), value


def _variables(path: str) -> str:
    """The text of a file with variables. Raises: InvalidInput, OSError."""
    with open(path, "rb") as file:
        return text_of(path, file.read())


def parse(
    file: str,
    variables: Sequence[str],
    var_files: Sequence[str],
    json_input: bool,
    hcl1: bool,
    look_up: LookUp | None = None,
    **compose: Any,
) -> ParseResult:
    """Read and parse a job file or a Compose file; prints nothing.

    Raises: OSError; InvalidInput.
    """
    # nothing here becomes garbage before the command ends, and collections would take half the time of a large file
    gc.set_threshold(100_000, 50, 100)
    name, data = read_file(file)
    is_compose = file.lower().endswith((".yaml", ".yml")) or _SERVICES.search(data)
    if is_compose and not (json_input or hcl1 or _JOB.search(data)):
        if var_files:
            raise InvalidInput("-var-file is for job files; a Compose file takes -env-file")
        return parse_compose(name, data, variables, look_up, **compose)
    if any(compose.values()):
        raise InvalidInput(
            f"-f, -to, -name, -env-file, -profile, -discard and -adopt are for Compose files, and {name} is a job file"
        )
    return parse_job(
        data,
        filename=name,
        variables=dict(assignment(each) for each in variables),
        var_files=[(each, _variables(each)) for each in var_files],
        environment=dict(os.environ),
        json=json_input,
        hcl1=hcl1,
    )


def parse_compose(
    label: str, data: bytes, /, variables: Sequence[str], look_up: LookUp | None = None, **options: Any
) -> ComposeResult:
    """Parse a Compose file. `label`: its name in messages."""
    given = dict(map(assignment, variables))
    options |= {"environment": dict(os.environ) | given, "given_names": frozenset(given)}
    return read_compose(data, label, Options(**options), look_up or offline)


def checked[R: "ParseResult"](console: Console, file: str, result: R) -> R:
    """Print the warnings of a result. Raises: BadJobFile after it has printed the errors."""
    if result.diagnostics:
        show(console, result)
    if result.job is None or result.errors:
        raise BadJobFile(f"{file} was refused: {many(len(result.errors), 'error')}; nothing was submitted")
    return result


def load(
    console: Console, settings: Settings, *, file: str, is_offline: bool = False, **given: Any
) -> Loaded:
    """The job of a file, with region and namespace from the flags. Prints the warnings.

    If the file names a region, the whole command goes there, unless a flag names another one. If it names no
    node pool, the job has none, and the servers choose that of its namespace.
    Raises: BadJobFile after it has printed the errors.
    """

    def look_up(namespace: str, name: str) -> ClusterFacts:
        session = opened.enter_context(connect.session(settings, console, is_typed=False))
        return cluster_facts(session, session.namespace or namespace, name)

    with ExitStack() as opened:
        parsed = parse(file, look_up=None if is_offline else look_up, **given)
    result = checked(console, file, parsed)
    assert result.job is not None
    refuse_overrides(settings, result)
    job = msgspec.structs.replace(placed_by_flags(result.job, settings), node_pool=result.node_pool)
    if is_offline:
        # such a job is printed, and may be edited; the enclosure has values in clear
        job = msgspec.structs.replace(job, enclosure=None, mounts=None)
    settings.region = settings.region or result.region
    settings.note_namespace(job.namespace)
    return Loaded(job, result.source, getattr(result, "plan", None), file)


def refuse_overrides(settings: Settings, result: ParseResult) -> None:
    """Variables and contexts are easily forgotten, so they override no job file. Raises: InvalidInput."""
    for field, origin in settings.origins.items():
        named, used = result.fields.values.get(field) if result.fields else "", getattr(settings, field)
        if named and named != used and used != "*" and (field, named) != ("region", "global"):
            raise InvalidInput(
                f'{origin} would put the job into the {field} "{used}", but its file says "{named}"; '
                f"add `-{field} {named}` to follow the file, or `-{field} {used}` to override it"
            )


def show(console: Console, result: ParseResult) -> None:
    """Print all errors and warnings, with their positions, to stderr."""
    console.note(render(result.diagnostics))


def placed_by_flags(job: Job, settings: Settings) -> Job:
    """Apply -region and -namespace, which override the job file."""
    changes = {}
    if settings.region:
        changes["region"] = settings.region
    if settings.namespace and settings.namespace != "*":
        changes["namespace"] = settings.namespace
    return msgspec.structs.replace(job, **changes) if changes else job
