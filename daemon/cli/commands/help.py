"""`encamp help`: shows the pages of the manual, and the help of a command."""

from __future__ import annotations

import difflib
import sys

import click

from daemon.cli.console import Console
from daemon.cli.framework import command, settings_of
from daemon.cli.manual import heading, pages, without_links
from daemon.cli.text import table
from daemon.model.errors import NotFound


@command("help", example="encamp help\nencamp help job-files\nencamp help job run")
@click.argument("words", nargs=-1, metavar="[TOPIC | COMMAND...]")
@click.pass_context
def help_(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Show a page of the manual, or the help of a command. Without a topic, list the pages."""
    console = Console(settings_of(ctx).color)
    found = pages()
    if not words:
        rows = [(topic, heading(page)) for topic, page in found.items()]
        console.lines(table(("Topic", "Page"), rows))
        console.lines(["", "`encamp help TOPIC` shows a page, `encamp --help` lists the commands."])
        return
    if len(words) == 1 and words[0] in found:
        text = without_links(found[words[0]], frozenset(found))
        if sys.stdout.isatty():
            click.echo_via_pager(text)
        else:
            sys.stdout.write(text)
        return
    console.line(_command_help(ctx.find_root(), words, list(found)))


def _command_help(top: click.Context, words: tuple[str, ...], topics: list[str]) -> str:
    """The output of the command's own `-help`."""
    ctx = top
    for word in words:
        group = ctx.command
        found = group.get_command(ctx, word) if isinstance(group, click.Group) else None
        if found is None:
            names = [*topics, *(group.list_commands(ctx) if isinstance(group, click.Group) else ())]
            near = difflib.get_close_matches(word, names, n=2)
            hint = f"did you mean {' or '.join(repr(each) for each in near)}? " if near else ""
            raise NotFound(
                f"there is no page and no command {' '.join(words)!r}; {hint}`encamp help` lists the pages"
            )
        ctx = click.Context(found, info_name=found.name, parent=ctx)
    return ctx.get_help()
