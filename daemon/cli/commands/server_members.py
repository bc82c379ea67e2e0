"""`encamp server members`."""

from __future__ import annotations

from daemon.api.autopilot import SERVER_MEMBERS
from daemon.cli.framework import command, json_option, verbose_option, wan_option
from daemon.cli.session import Session
from daemon.cli.views import servers as view
from daemon.cli.with_session import with_session
from daemon.model.base import to_json


@command("members", example="encamp server members")
@wan_option("List the servers of all regions.")
@verbose_option
@json_option
@with_session
def members(session: Session, wan: bool, verbose: bool, as_json: bool) -> None:
    """List the servers of the cluster, and which of them is the leader."""
    answer = session.call(SERVER_MEMBERS, wan=wan)
    if as_json:
        session.console.json(to_json(answer.servers, indent=2))
    else:
        session.console.lines(
            view.members(answer.servers, answer.region, wan=wan, verbose=verbose, color=session.console.color)
        )
