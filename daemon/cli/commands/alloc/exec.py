"""`encamp alloc exec`: runs a command inside a task, with a terminal if there is one."""

from typing import Any

import click

from daemon.api.alloc_files import ALLOC_EXEC
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import alloc_choice, complete
from daemon.cli.relay import (
    Relay,
    escape_character,
    interactive_option,
    it_option,
    tty_option,
    wants_terminal,
)
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput


@command(
    "exec",
    example="encamp exec shop/web sh\nencamp alloc exec -task server 8a1f ls -l /alloc",
    context_settings={"allow_interspersed_args": False},
)
@click.argument(
    "words", nargs=-1, metavar="JOB[/GROUP]|ALLOC COMMAND [ARGS]...", shell_complete=complete.jobs_and_allocs
)
@interactive_option
@tty_option
@it_option
@option("-task", default="", help="Task to use, if the allocation has several.")
@complete.job_option("Use the newest running allocation of this job.")
@option("-group", default="", help="With a job: use an allocation of this group.")
@option(
    "-e",
    "escape",
    default="~",
    metavar="CHAR",
    help="Escape character, or `none`. Default: ~. Typing `~.` ends the session.",
)
@with_session
def exec_(
    session: Session,
    words: tuple[str, ...],
    interactive: bool,
    tty: bool | None,
    task: str,
    job: str,
    group: str,
    escape: str,
) -> int:
    """Run a command inside a running task. Exits with the command's own exit code.

    For a job or a group, it uses the newest running allocation. Put options first: everything after the job or the
    allocation belongs to the command.
    """
    typed, argv = (job, words) if job else (words[0] if words else "", words[1:])
    if argv[:1] == ("--",):
        argv = argv[1:]
    if not argv:
        raise InvalidInput("specify the command to run, as in `encamp exec shop/web sh`")
    char = escape_character(escape)
    if job:
        chosen, spec = alloc_choice.choose(session, job, job=True, group=group, task=task)
    else:
        chosen, spec = alloc_choice.choose_instance(session, typed, group=group, task=task)
    name = alloc_choice.choose_task(chosen, spec, task)
    terminal = wants_terminal(session, tty, interactive=interactive)
    return run(session, chosen, name, terminal=terminal, interactive=interactive, escape=char, command=argv)


def run(
    session: Session,
    alloc: Allocation,
    task: str,
    *,
    terminal: bool = False,
    interactive: bool = False,
    escape: bytes = b"",
    **what: Any,
) -> int:
    """Run something in a task. Returns its exit code."""
    request = {"id": alloc.id, "namespace": alloc.namespace, "task": task, "tty": terminal, **what}
    with session.stream(ALLOC_EXEC, **request) as stream:
        return Relay(session, stream, terminal, interactive, escape).run()
