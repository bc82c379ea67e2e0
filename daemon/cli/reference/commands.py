"""The reference of the commands, from their help."""

import inspect
from collections.abc import Iterator

import click

from daemon.cli.framework import Command, LazyGroup, load
from daemon.cli.reference.entries import Entry, Section
from daemon.cli.registry import ALIASES, TABLE


def sections() -> Iterator[Section]:
    """The global options, then one section for each command."""
    top = LazyGroup("")
    yield Section(
        "Global options", "Every command takes these.", _options(top, top.global_params), ("encamp",)
    )
    for entry in TABLE:
        command = load(entry)
        if isinstance(command, Command):
            usage = " ".join(command.collect_usage_pieces(_context(command)))
            parts = [
                f"    encamp {entry.path} {usage}",
                inspect.cleandoc(command.help or "").replace("\b\n", ""),
            ]
            parts += [
                f"Short form: `encamp {short}`." for short, path in ALIASES.items() if path == entry.path
            ]
            if command.example:
                parts += ["Example:", "\n".join(f"    {line}" for line in command.example.splitlines())]
            path = f"encamp {entry.path}"
            options = _options(command, command.params)
            yield Section(path, "\n\n".join(parts), options, (path.replace(" ", "."),))


def _options(command: click.Command, parameters: list[click.Parameter]) -> list[Entry]:
    context = _context(command)
    records = (each.get_help_record(context) for each in parameters if isinstance(each, click.Option))
    return [Entry(record[0], " ".join(record[1].split())) for record in records if record is not None]


def _context(command: click.Command) -> click.Context:
    """A context with the command's own settings, because the command caches a help option that depends on them."""
    return click.Context(command, **command.context_settings)
