"""`encamp node status`."""

from functools import partial

import click

from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, filter_option, json_option, option, verbose_option
from daemon.cli.lookup import complete
from daemon.cli.terminal.result_filters import filtered
from daemon.cli.views import nodes as view
from daemon.model.errors import InvalidInput
lazy from daemon.cli.commands.node import details as one_node
lazy from daemon.cli.lookup import resolve


@command("status", example="encamp node status\nencamp node status -stats -self")
@click.argument("node", required=False, shell_complete=complete.nodes)
@option("-self", "self_", is_flag=True, help="Use the node of the agent that this command connects to.")
@option("-stats", is_flag=True, help="Show the current resource usage of the node and its allocations.")
@filter_option
@verbose_option
@json_option
@with_session
def status(
    session: Session, node: str | None, self_: bool, stats: bool, verbose: bool, as_json: bool
) -> None:
    """List nodes, or show one node with its drivers, resources and allocations.

    NODE is an id, a unique prefix of one, or a name.
    """
    if self_:
        node = session.own_node_id()
        if not node:
            raise InvalidInput("this agent is not a node; specify a node (`encamp node status` lists them)")
    if node is not None:
        one_node.print_node(session, resolve.node(session, node).id, stats, verbose, as_json)
        return
    stubs = filtered(session.nodes())
    session.show(stubs, partial(view.node_list, verbose=verbose), as_json=as_json)
