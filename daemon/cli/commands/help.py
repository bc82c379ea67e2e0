"""`encamp help`: shows the pages of the manual, and the help of a command."""

import difflib
import sys
import textwrap

import click

from daemon.cli.framework import command, current_console
from daemon.cli.manual import ALIASES, heading, pages, search, topic_for, without_links
from daemon.cli.terminal.text import table, title
from daemon.model.errors import NotFound

_HITS_MAX = 8


@command("help", example="encamp help\nencamp help job-files\nencamp help job run\nencamp help static port")
@click.argument("words", nargs=-1, metavar="[TOPIC | COMMAND... | WORDS...]")
@click.pass_context
def help_(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Show a page of the manual or the help of a command, or search the manual. Without words, list the pages."""
    console = current_console()
    found = pages()
    if not words:
        rows = [(topic, heading(page)) for topic, page in found.items()]
        console.lines(table(("Topic", "Page"), rows))
        console.lines(
            [
                "",
                "`encamp help TOPIC` shows a page, `encamp help WORDS` searches, `encamp --help` lists the commands.",
            ]
        )
        return
    asked = " ".join(words)
    try:
        # `help volume` is the command, and `help volumes` the page
        if asked not in found and asked not in ALIASES:
            console.line(_command_help(ctx.find_root(), words, list(found)))
            return
    except NotFound:
        if topic_for(asked, found) is None and not (hits := search(asked, found)):
            raise
    if (topic := topic_for(asked, found)) is None:
        for hit in hits[:_HITS_MAX]:
            console.lines(
                [title(f"encamp help {hit.topic}: {hit.section}"), f"    {textwrap.shorten(hit.line, 150)}"]
            )
    elif sys.stdout.isatty():
        click.echo_via_pager(without_links(found[topic], frozenset(found)))
    else:
        sys.stdout.write(without_links(found[topic], frozenset(found)))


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
                f"no page or command matches {' '.join(words)!r}; {hint}`encamp help` lists the pages"
            )
        ctx = click.Context(found, info_name=found.name, parent=ctx)
    return ctx.get_help()
