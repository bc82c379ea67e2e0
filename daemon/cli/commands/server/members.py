"""`encamp server members`."""

from functools import partial

from daemon.api.autopilot import SERVER_MEMBERS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, verbose_option, wan_option
from daemon.cli.views import servers as view


@command("members", example="encamp server members")
@wan_option("List the servers of all regions.")
@verbose_option
@json_option
@with_session
def members(session: Session, wan: bool, verbose: bool, as_json: bool) -> None:
    """List the servers of the cluster, and which of them is the leader."""
    answer = session.call(SERVER_MEMBERS, wan=wan)
    members = partial(view.members, region=answer.region, wan=wan, verbose=verbose)
    session.show(answer.servers, members, as_json=as_json)
