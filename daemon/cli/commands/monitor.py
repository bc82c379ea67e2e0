"""`encamp monitor`: shows the live log of an agent."""

import click

from daemon.api.agent import AGENT_MONITOR, NODE_MONITOR
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve

LEVELS = ("trace", "debug", "info", "warn", "error")


@command("monitor", example="encamp monitor -log-level debug")
@option(
    "-log-level",
    type=click.Choice(LEVELS, case_sensitive=False),
    default="info",
    help="Lowest level to show, independent of the agent's own log level. Default: info.",
)
@option("-log-json", is_flag=True, help="Print the lines as JSON.")
@option("-json", "as_json", is_flag=True, help="The same as -log-json.")
@option(
    "-node-id", "node", metavar="NODE", help="Follow the agent of this node.", shell_complete=complete.nodes
)
@with_session
def monitor(session: Session, log_level: str, log_json: bool, as_json: bool, node: str | None) -> None:
    """Follow the log of the agent that this command is connected to, or of a node, until Ctrl-C."""
    operation, which = (NODE_MONITOR, {"id": resolve.node(session, node).id}) if node else (AGENT_MONITOR, {})
    with session.stream(
        operation, **which, log_level=log_level.upper(), log_json=log_json or as_json
    ) as stream:
        while (line := stream.recv()) is not None:
            session.console.write_bytes(line if line.endswith(b"\n") else line + b"\n")
