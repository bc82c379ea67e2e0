"""`encamp cluster network`: turns the private network on and off, and shows its pairs."""

import time
from collections.abc import Collection
from typing import NamedTuple

import click
from msgspec.structs import replace

from daemon.api import private_network as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import many, section
from daemon.cli.views import private_network as view
from daemon.health.private_network import Pair, is_working, pairs_of, troubled
from daemon.model.errors import Conflict, NotFound
from daemon.model.networking.private_network import NetworkSettings, PairState

#: longer than a silent pair takes to count as broken, after which its nodes name the remedy.
CONNECT_S = 30.0
POLL_S = 1.0
_USUAL = NetworkSettings()


@command(
    "enable", example="encamp cluster network enable\nencamp cluster network enable -subnet 10.200.0.0/16"
)
@option(
    "-subnet",
    default="",
    metavar="CIDR",
    help=f"A private IPv4 range between /12 and /16 that no node uses. Default: {_USUAL.subnet}.",
)
@option("-port", type=click.IntRange(1, 65535), metavar="PORT", help=f"The UDP port. Default: {_USUAL.port}.")
@option("-force", is_flag=True, help="Go ahead without the nodes that cannot take part.")
@with_session
def enable(session: Session, subnet: str, port: int | None, force: bool) -> int:
    """Join the nodes of the region by WireGuard. No task restarts, and later nodes follow by themselves.

    Asks every node first, and changes nothing if a running one cannot take part. Then prints the firewall's lines for
    the one UDP port, and waits up to 30 s until all pairs of nodes are connected. It can be run again.

    Exits 2 if the network is on, but a pair is not connected, or a running node takes no part without -force.
    """
    console = session.console
    enabled = session.call(
        api.NETWORK_ENABLE, timeout_s=api.ASKING_NODES_S, subnet=subnet, port=port or 0, force=force
    )
    state = "was on already" if enabled.was_enabled else "is on"
    console.lines([f"The private network {state}, with the subnet {enabled.subnet}.", ""])
    console.lines(view.firewall_lines(enabled.port))
    reasons = view.node_reasons([(obstacle.name, obstacle.reason) for obstacle in enabled.left_out])
    console.progress([*section("Left out; they join as soon as they can", reasons), ""])
    console.progress(["Waiting for the nodes to connect..."])
    left_out = {obstacle.node_id for obstacle in enabled.left_out}
    outcome = _settled(session, left_out, expects_all=not (force and enabled.was_enabled))
    if outcome.is_working:
        console.line(_success(sum(bool(node.subnet) and not node.is_down for node in outcome.nodes)))
    console.lines(view.problems(outcome.nodes, outcome.pairs))
    if outcome.is_working:
        return 0
    console.flush()
    console.warn(
        "the private network is on, but does not connect all nodes yet. They keep\n"
        "trying; `encamp cluster network status` shows the result."
    )
    return 2


class _Outcome(NamedTuple):
    """The nodes that were not left out, and their pairs."""

    nodes: list[api.NetworkNodeStatus]
    pairs: list[Pair]
    is_working: bool


def _settled(session: Session, left_out: Collection[str], *, expects_all: bool) -> _Outcome:
    """Wait until the nodes have joined and no pair is connecting, at most for `CONNECT_S`. Raises: Conflict.

    Without `expects_all`, only the members count.
    """
    until = time.monotonic() + CONNECT_S
    while True:
        response = session.call(api.NETWORK_STATUS, timeout_s=api.ASKING_NODES_S)
        if not response.is_enabled:
            raise Conflict("somebody has turned the private network off again")
        nodes = [node for node in response.nodes if node.subnet or node.node_id not in left_out]
        expected = [node for node in nodes if node.subnet or expects_all]
        pairs = pairs_of(nodes)
        is_connecting = any(pair.state is PairState.CONNECTING for pair in pairs)
        if not (troubled(expected) or is_connecting) or time.monotonic() >= until:
            return _Outcome(nodes, pairs, is_working(expected, pairs))
        time.sleep(POLL_S)


def _success(members: int) -> str:
    if members < 2:
        return f"It has {many(members, 'running node')}, so there is no pair to connect yet."
    return f"All {members} nodes that take part are connected."


@command("disable", example="encamp cluster network disable")
@option("-force", is_flag=True, help="Go ahead although routes or the mesh lead to nodes behind NAT.")
@with_session
def disable(session: Session, force: bool) -> None:
    """Turn the private network off. It is refused while jobs use it."""
    session.call(api.NETWORK_DISABLE, force=force)
    session.console.line("The private network is off. You can close its UDP port in the firewalls.")


@command("status", example="encamp cluster network status\nencamp cluster network status -json web-1")
@click.argument("name", default="", metavar="[NODE]", shell_complete=complete.nodes)
@json_option
@with_session
def status(session: Session, name: str, as_json: bool) -> int:
    """Show the nodes of the private network, and each pair: connected or not, delay, MTU, and the remedy.

    With more than ten nodes, only the pairs that are not connected are listed. NODE shows all pairs of one node.

    Exits 2 if a pair is not connected, or a running node takes no part or cannot be asked.
    """
    response = session.call(api.NETWORK_STATUS, timeout_s=api.ASKING_NODES_S)
    if not response.is_enabled:
        session.show(response, view.OFF, as_json=as_json)
        return 0
    if not name:
        pairs = pairs_of(response.nodes)
        session.show(response, lambda _: view.network(response, pairs), as_json=as_json)
        return 0 if is_working(response.nodes, pairs) else 2
    node_id = resolve.node(session, name).id
    node = next((node for node in response.nodes if node.node_id == node_id), None)
    if node is None:
        raise NotFound(f"node {name} has only just registered; run the command again")
    pairs = pairs_of(response.nodes, node_id)
    session.show(replace(response, nodes=(node,)), view.one_node(node, pairs), as_json=as_json)
    return 0 if not node.is_down and is_working([node], pairs) else 2
