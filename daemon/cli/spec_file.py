"""What the commands for namespaces, node pools and the like share: reading a specification, and writing an example."""

from collections.abc import Callable
from pathlib import Path

import click

from daemon.cli.framework import current_console, option
from daemon.cli.terminal.console import Console
from daemon.model.errors import Conflict, InvalidInput
lazy from daemon.api.resource import PlainResource
lazy from daemon.cli.job_file import read_file
lazy from daemon.jobspec.diagnostics import Diagnostic
lazy from daemon.jobspec.resource_file import read_struct
lazy from daemon.model.monitoring.alert import Notifier, check_notifier

json_input_option = option("-json", "is_json", is_flag=True, help="Parse the file as JSON.")
out_option = option("-out", type=click.Choice(["hcl", "json"]), default="hcl", help="The format of the file.")
quiet_option = option("-quiet", is_flag=True, help="Print nothing.")


def load[T](
    console: Console,
    file: str,
    read: Callable[[bytes, str], tuple[T, tuple[Diagnostic, ...]]],
    *,
    is_json: bool,
) -> T:
    """The specification in a file; `-` is stdin. Prints its warnings. Raises: InvalidInput, OSError."""
    name, data = read_file(file)
    if is_json and b"{" not in data.lstrip()[:4]:
        raise InvalidInput(f"{name} is not a JSON object; leave out -json for a file in HCL")
    spec, warnings = read(data, name)
    for each in warnings:
        console.note(each.summary)
    return spec


def read_plain[T](resource: PlainResource[T], data: bytes, name: str) -> tuple[T, tuple[Diagnostic, ...]]:
    """The object in a file, and warnings. Raises: InvalidInput."""
    return _read_checked(resource.noun, resource.row, resource.validate, data, name)


def read_notifier(data: bytes, name: str) -> tuple[Notifier, tuple[Diagnostic, ...]]:
    """Like `read_plain`."""
    return _read_checked("notifier", Notifier, check_notifier, data, name)


def _read_checked[T](
    noun: str, struct: type[T], check: Callable[[T], None], data: bytes, name: str
) -> tuple[T, tuple[Diagnostic, ...]]:
    row, warnings = read_struct(data, name, noun, struct)
    try:
        check(row)
    except InvalidInput as error:
        raise InvalidInput(f"{name}: {error.message}") from None
    return row, warnings


def write_example(file: str, text: str, submit: str, *, quiet: bool) -> None:
    """Write a new file. `submit`: the command that takes it, with `{}` for the file. Raises: Conflict, OSError."""
    try:
        with Path(file).open("x") as opened:
            opened.write(text)
    except FileExistsError:
        raise Conflict(f"{file} already exists; choose another name") from None
    if not quiet:
        current_console().line(f"Wrote {file}. Submit it with `encamp {submit.format(file)}`.")
