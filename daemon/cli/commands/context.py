"""`encamp context`: named settings for connecting to clusters."""

import os
import sys
import time

import click

from daemon.cli.connection import contexts
from daemon.cli.connection.settings import CONTEXT_FIELDS, contexts_path
from daemon.cli.framework import command, current_console, json_option, option, settings_of
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import Cell, iso, table
from daemon.model.security.armor import CHARS_MAX, unarmor


@command(
    "set",
    example="encamp context set prod -address 10.0.0.1:4647 -key-file prod.key\n"
    "encamp context set prod -token - < token.txt",
)
@click.argument("name")
@click.pass_context
def set_(ctx: click.Context, name: str) -> None:
    """Create or update a context with the given -address, -key-file, -token, -region, -namespace and TLS options.

    Options that are left out keep their values. `-token -` reads the token from stdin.
    """
    contexts.check_name(name)
    given = settings_of(ctx)
    typed = given.token
    given.token = (sys.stdin.readline() if typed == "-" else typed).strip()
    given.key_file = given.key_file and os.path.abspath(given.key_file)
    with contexts.editing(contexts_path(os.environ)) as found:
        context = found.contexts.setdefault(name, contexts.Context())
        context.servers = [] if given.address else context.servers
        for field in CONTEXT_FIELDS:
            setattr(context, field, getattr(given, field) or getattr(context, field))
        for key, value in given.tls.items():
            context.tls[key] = os.path.abspath(value) if key.endswith(("-cert", "-key")) else value
    hint = "" if found.current == name else f" `encamp context use {name}` makes it the current one."
    Console(given.color).line(f'Saved context "{name}".{hint}')


@command(
    "import",
    example="encamp context import encamp-invite-...\nencamp context import -name prod - < invitation.txt",
)
@click.argument("text", metavar="INVITATION")
@option("-name", metavar="NAME", help="Create or replace this context. Default: a new one, named encamp.")
@click.pass_context
def import_(ctx: click.Context, text: str, name: str | None) -> None:
    """Create a context from the output of `encamp cluster invite`. `-` reads stdin.

    It becomes the current context only if there is none.
    """
    contexts.check_name(name or "encamp")
    text = sys.stdin.read(CHARS_MAX) if text == "-" else text
    invitation = unarmor(contexts.INVITATION, text, contexts.Invitation, "invitation")
    saved = contexts.add(contexts_path(os.environ), name or "encamp", invitation, replace=bool(name))
    current = contexts.read(contexts_path(os.environ)).current
    if current in ("", saved):
        ctx.invoke(use, name=saved)
    else:
        current_console().line(
            f'Saved context "{saved}". Your commands still go to "{current}"; give them `-context {saved}`, or '
            f"switch with `encamp context use {saved}`."
        )
    if 0 < invitation.expires_ns <= time.time_ns():
        current_console().warn(
            f"the token of this invitation has expired at {iso(invitation.expires_ns)}; ask for a new invitation"
        )
    if os.environ.get("ENCAMP_TOKEN") or os.environ.get("NOMAD_TOKEN"):
        current_console().warn(
            "ENCAMP_TOKEN or NOMAD_TOKEN is set in this shell, and overrides the context's token"
        )


@command("use", example="encamp context use prod\nencamp context use none")
@click.argument("name")
def use(name: str) -> None:
    """Make a context the current one, which commands use unless they get an address. `none` selects no context."""
    with contexts.editing(contexts_path(os.environ)) as found:
        if name != contexts.NONE:
            found.get(name)
        found.current = "" if name == contexts.NONE else name
    console = current_console()
    console.line(f'The current context is "{name}".' if found.current else "No context is current.")
    for variable in ("ENCAMP_CONTEXT", "ENCAMP_ADDR"):
        if found.current and os.environ.get(variable):
            console.warn(f"{variable} is set in this shell, and overrides the current context")


@command("list", example="encamp context list")
@json_option
def list_(as_json: bool) -> None:
    """List the contexts. Tokens are never printed."""
    found, console = contexts.read(contexts_path(os.environ)), current_console()
    listed = [
        {
            "Name": name,
            "Current": name == found.current,
            "Address": ",".join(each.addresses),
            "Region": each.region,
            "Namespace": each.namespace,
            "KeyFile": each.key_file,
            "HasToken": bool(each.token),
        }
        for name, each in sorted(found.contexts.items())
    ]
    rows: list[list[Cell]] = [
        [str(cell).lower() if isinstance(cell, bool) else str(cell) for cell in each.values()]
        for each in listed
    ]
    if as_json:
        console.json(listed)
    elif rows:
        header = ["Name", "Current", "Address", "Region", "Namespace", "Key File", "Token"]
        console.lines(table(header, rows))
    else:
        console.line("No contexts. `encamp context set NAME -address ADDR` creates one.")


@command("delete", example="encamp context delete staging")
@click.argument("name")
def delete(name: str) -> None:
    """Delete a context. Its token and its key stay valid."""
    with contexts.editing(contexts_path(os.environ)) as found:
        found.get(name)
        del found.contexts[name]
        found.current = "" if found.current == name else found.current
    current_console().line(f'Deleted context "{name}".')
