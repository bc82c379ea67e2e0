"""`encamp operator recover`."""

from __future__ import annotations

import sys
import time

import click

from daemon.api.autopilot import OPERATOR_RECOVER, RecoverResponse
from daemon.cli.framework import command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import age, iso
from daemon.cli.views import servers as view
from daemon.cli.with_session import with_session
from daemon.model.base import to_json
from daemon.model.errors import InvalidInput

RECOVER_S = 120.0


@command("recover", example="encamp operator recover")
@option("-yes", "yes", is_flag=True, help="Do not ask for confirmation.")
@json_option
@with_session
def recover(session: Session, yes: bool, as_json: bool) -> None:
    """Let the server that this command reaches continue alone, when most servers are permanently lost.

    Without -yes, it first shows what would be lost, and asks. The lost servers can never return as they were: their
    machines join as new servers, with an empty data_dir.
    """
    if not yes:
        _confirm(session, session.call(OPERATOR_RECOVER, timeout_s=RECOVER_S))
    answer = session.call(OPERATOR_RECOVER, confirmed=True, timeout_s=RECOVER_S)
    if as_json:
        session.console.json(to_json(answer, indent=2))
        return
    session.console.lines(
        [
            f"This server leads the cluster {answer.cluster_id} alone, from index {answer.index} on.",
            "Now start new servers that join it: one alone has nobody to take over.",
        ]
    )


def _confirm(session: Session, found: RecoverResponse) -> None:
    console = session.console
    console.lines(view.survivors(found.servers, color=console.color))
    console.lines(
        [
            "",
            f"The last change known here is of {iso(found.time_ns)} ({age(found.time_ns, time.time_ns())})."
            if found.time_ns
            else "This server has not read its log since its start; what is in it comes back when it goes on alone.",
            "What the lost servers have acknowledged since is lost. They can never come back as they are.",
        ]
    )
    if not sys.stdin.isatty():
        raise InvalidInput("nothing was changed; say -yes to let this server go on alone")
    if not click.confirm("Let this server go on alone?", default=False):
        raise click.Abort
