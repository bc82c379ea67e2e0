"""`encamp node eligibility`."""

import click

from daemon.api.nodes import NODE_ELIGIBILITY
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve
from daemon.model.errors import InvalidInput


@command("eligibility", example="encamp node eligibility -disable 3c9e")
@click.argument("node", required=False, shell_complete=complete.nodes)
@option("-enable", is_flag=True, help="Make the node eligible for new allocations.")
@option("-disable", is_flag=True, help="Make the node ineligible. Running allocations continue.")
@option("-self", "self_", is_flag=True, help="Use the node of the agent that this command connects to.")
@with_session
def eligibility(session: Session, node: str | None, enable: bool, disable: bool, self_: bool) -> None:
    """Set whether a node is eligible for new allocations. Running allocations continue."""
    if enable == disable:
        raise InvalidInput("specify one of -enable and -disable")
    typed = session.own_node_id() if self_ else node
    if not typed:
        raise InvalidInput("specify a node: its id, a prefix of it, its name, or -self")
    found = resolve.node(session, typed)
    word = "eligible" if enable else "ineligible"
    session.call(NODE_ELIGIBILITY, node_id=found.id, eligibility=word)
    session.console.line(f"Node {found.id[:8]} ({found.name}) is {word} for scheduling")
