"""`encamp forward`: local ports that lead to a job."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress

import click

from daemon.cli import signals
from daemon.cli.access import destination, port_pairs
from daemon.cli.access.forward import Forward
from daemon.cli.connection import connect
from daemon.cli.connection.with_session import namespace_hint
from daemon.cli.framework import Command, option, settings_of
from daemon.cli.lookup import complete
from daemon.cli.terminal.console import Console

_PROGRAM = "encamp.forward.program"
#: what the program has sent before its end may still be on its way.
_DRAIN_S = 10.0
_TICK_S = 0.5


class _WithProgram(Command):
    """Keeps the words after `--` apart, which click would add to the ports."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        end = args.index("--") if "--" in args else len(args)
        ctx.meta[_PROGRAM] = args[end + 1 :]
        if "-h" in args[:end][:-1]:
            # it is psql's host; the help would end up in a dump, with the exit code 0
            raise click.UsageError("Put -- before the program, as in `5432 -- psql -h localhost`.", ctx)
        return super().parse_args(ctx, args[:end])


@click.command(
    "forward",
    cls=_WithProgram,
    example="encamp forward shop/db 5432\nencamp forward shop/web 8080:http 0:metrics\n"
    "encamp forward shop/db 5432 -- psql -h localhost -U shop",
)
@click.argument("typed", metavar="JOB[/GROUP]|ALLOC", shell_complete=complete.jobs_and_allocs)
@click.argument("ports", nargs=-1, required=True, metavar="[LOCAL:]REMOTE... [-- COMMAND]")
@option("-task", default="", help="Reach only the network of this task.")
@click.pass_context
def forward(ctx: click.Context, typed: str, ports: tuple[str, ...], task: str) -> int:
    """Forward TCP ports of this machine's loopback interface to a job.

    REMOTE is the number at which the program listens, or the label of a port. LOCAL is the same number unless you
    choose one; 0 means any free port. Each new connection goes to an available instance.

    With a COMMAND, the forward lasts as long as it runs, and exits with its code. It gets the first local port in
    ENCAMP_FORWARD_PORT.
    """
    pairs = [port_pairs.parse(port) for port in ports]
    program = ctx.meta[_PROGRAM]
    with connect.session(settings_of(ctx)) as session, namespace_hint(session, typed):
        chosen = destination.find(session, typed)
    console = session.console
    # the program's output may be a dump
    console.progress_to_stderr = bool(program)
    running = Forward(session.settings, console, chosen, task=task, on_problem=console.warn)
    drain_s = 0.0
    try:
        with console.patience(f"an instance of {chosen}"):
            running.start(pairs)
        console.progress(
            f"Forwarding 127.0.0.1:{port.local} to port {port.remote} of {running.destination}"
            for port in running.ports
        )
        if not program:
            running.ended.wait()
            assert running.failure is not None
            raise running.failure
        code = _run(program, running, console)
        drain_s = _DRAIN_S
        return code
    finally:
        running.close(drain_s)


def _run(program: Sequence[str], running: Forward, console: Console) -> int:
    """The program's exit code, as a shell reports it."""
    variables = {"ENCAMP_FORWARD_PORT": str(running.ports[0].local)}
    for port in running.ports:
        variables["ENCAMP_FORWARD_PORT_" + re.sub(r"\W", "_", port.remote)] = str(port.local)
    sys.stdout.flush()
    try:
        process = subprocess.Popen(program, env=os.environ | variables)
    except OSError as error:
        console.error(f"cannot run {program[0]}: {error.strerror}")
        return 127 if isinstance(error, FileNotFoundError) else 126
    with (
        signals.handling(signals.ENDING, lambda number, _: process.send_signal(number)),
        # the terminal sends Ctrl-C to the program too, and psql then needs a connection to cancel its query
        signals.handling([signal.SIGINT], signal.SIG_IGN),
    ):
        while process.poll() is None and running.failure is None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(_TICK_S)
        if running.failure is not None:
            console.error(f"the forward has ended: {running.failure.message}")
        code = process.wait()
    return code if code >= 0 else 128 - code
