"""What a folder says about its job: its main file, and the name, namespace and context that this gives the job."""

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import wraps
from typing import Any
lazy from pathlib import Path

import click

from daemon.cli.framework import Decorator, option, option_group, settings_of
from daemon.cli.lookup import complete
from daemon.model.errors import InvalidInput
lazy from daemon.compose.environments import Environment
lazy from daemon.compose.project import Options, identify
lazy from daemon.jobspec.diagnostics import DiagnosticError, render
lazy from daemon.jobspec.read import SIZE_MAX_BYTES, decode_text

_COMPOSE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_TO_HELP = "Compose: the environment, as `x-encamp.environments` names it."
_INSTEAD_HELP = "In place of a job: this environment of the project in the current folder."
_ID_CHARS = 8


def compose_file_in(folder: str) -> str:
    """Its path, or ""."""
    return next(filter(os.path.isfile, (os.path.join(folder, name) for name in _COMPOSE_NAMES)), "")


def _identify(file: str, label: str) -> Environment:
    """Raises: DiagnosticError, OSError."""
    with open(file, "rb") as opened:
        source, found = decode_text(opened.read(SIZE_MAX_BYTES + 1), file)
    if found:
        raise DiagnosticError(*found)
    return identify(source, Options(to=label, environment=os.environ))


#: for commands that read a file. It is eager, so that `note_context` knows it.
to_option = option("-to", default="", metavar="NAME", is_eager=True, help=_TO_HELP)
any_branch_option = option(
    "-any-branch", is_flag=True, help="Compose: release although the environment names another `branch`."
)


def note_context(ctx: click.Context, file: str) -> None:
    """Select the context of the command's environment before anything connects. Reading the file reports its errors."""
    if ctx.params.get("to") and os.path.isfile(file):
        with suppress(DiagnosticError, OSError):
            settings_of(ctx).project_context = _identify(file, ctx.params["to"]).context


def _note_environment(ctx: click.Context, param: click.Parameter, label: str) -> None:
    ctx.meta["to"] = label


#: no parameter of the command, which the terminal UI calls without its decorators.
_instead_option = option(
    "-to", default="", metavar="NAME", expose_value=False, callback=_note_environment, help=_INSTEAD_HELP
)


def _job_of_folder(label: str) -> str:
    """The job of the current folder, whose context and namespace the command then uses. Raises: InvalidInput."""
    file = compose_file_in(".")
    if not file:
        raise InvalidInput(
            f"name a job, or run the command in a project's folder; {Path.cwd()} has no compose.yaml"
        )
    try:
        environment = _identify(file, label)
    except DiagnosticError as failure:
        raise InvalidInput(
            f"name a job, because {file} does not say which:\n{render(failure.diagnostics)}"
        ) from None
    settings = settings_of(click.get_current_context())
    settings.project_context = environment.context
    settings.namespace = settings.namespace or environment.namespace
    return environment.job


def _is_line_count(typed: str, given: Mapping[str, Any]) -> bool:
    """Whether the only argument is the number of `logs -tail 20`. Printed ids of allocations are longer."""
    has_more = given.get("task_argument") or click.get_current_context().args
    is_number = typed.isdecimal() and len(typed) < _ID_CHARS
    return bool(given.get("tail") and is_number and not has_more and compose_file_in("."))


def defaults_to_folder(
    parameter: str, is_needed: Callable[[Mapping[str, Any]], bool] = lambda given: True
) -> Decorator:
    """For a command that only reads: without a job it takes that of the folder, and `/web` is one of its services.

    `is_needed`: whether the command, with these arguments, needs a job at all.
    """

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(function)
        def with_job(**given: Any) -> Any:
            typed, to = given[parameter] or "", click.get_current_context().meta["to"]
            if _is_line_count(typed, given):
                typed, given["lines"] = "", int(typed)
            if typed and not typed.startswith("/"):
                if to:
                    raise InvalidInput(
                        "-to stands for the job; leave out its name, or write a service as /NAME"
                    )
            elif typed or to or is_needed(given):
                given[parameter] = _job_of_folder(to) + typed
            return function(**given)

        return _instead_option(with_job)

    return decorate


def job_argument(parameter: str = "job", metavar: str = "JOB") -> Decorator:
    argument = click.argument(parameter, metavar=f"[{metavar}]", required=False, shell_complete=complete.jobs)
    return option_group(argument, defaults_to_folder(parameter))
