"""`encamp server join|force-leave`."""

import click

from daemon.api.gossip import SERVER_FORCE_LEAVE, SERVER_JOIN
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, wan_option
from daemon.cli.lookup import complete
from daemon.cli.terminal.text import clean, many
from daemon.model.errors import Unavailable

#: seconds to wait; a dead address alone takes several.
JOIN_S = 30.0


@command("join", example="encamp server join 10.0.0.5")
@click.argument("addresses", metavar="ADDRESS...", nargs=-1, required=True)
@wan_option("The addresses belong to servers in other regions.")
@json_option
@with_session
def join(session: Session, addresses: tuple[str, ...], wan: bool, as_json: bool) -> None:
    """Join this server to other servers. ADDRESS is the RPC address of another server.

    One address is enough: all servers of both groups then know each other. A server without a cluster joins that of the
    others. Servers of two clusters refuse each other, unless `-wan` joins them as two regions. To rejoin automatically
    after a restart, set `retry_join` or `retry_join_wan` in the server's configuration.
    """
    answer = session.call(SERVER_JOIN, addresses=addresses, wan=wan, timeout_s=JOIN_S)
    if as_json:
        session.console.json(answer)
    failures = [f"{clean(address)}: {clean(problem)}" for address, problem in answer.failures.items()]
    if not answer.joined:
        raise Unavailable(f"no server was joined; {'; '.join(failures)}")
    if not as_json:
        session.console.line(f"Joined {many(len(answer.joined), 'server')} successfully")
        session.console.lines(f"Not joined: {failure}" for failure in failures)


@command("force-leave", example="encamp server force-leave server-3")
@click.argument("server", shell_complete=complete.servers)
@wan_option("The server is in another region; remove it from the WAN gossip pool.")
@json_option
@with_session
def force_leave(session: Session, server: str, wan: bool, as_json: bool) -> None:
    """Force a failed server to leave the cluster. SERVER is its name or id."""
    answer = session.call(SERVER_FORCE_LEAVE, id=server, wan=wan)
    session.show(answer, f"Server {clean(answer.name)} ({answer.id}) has left the cluster", as_json=as_json)
