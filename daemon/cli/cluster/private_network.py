"""What `cluster join` says about the private network, once the new node runs."""

import shlex

from daemon.api import catalog as api
from daemon.cli.cluster.machine import wait_until
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean
from daemon.model.networking.private_network import NetworkSettings
from daemon.model.node import BEHIND_NAT, PRIVATE_NETWORK_PROBLEM, Node
from daemon.model.resources import PRIVATE_MODE

REACHED_S = 20.0


def _awaited_node(session: Session) -> Node:
    """The agent's node, once another one has reached it or it cannot join; at the latest after `REACHED_S`."""
    node_id = session.call(api.AGENT_HEALTH).node_id

    def is_settled() -> bool:
        response = session.call(api.NODE_GET, id=node_id)
        # a new member has a problem until another node has reached it
        cannot_join = not response.private_subnet and PRIVATE_NETWORK_PROBLEM in response.node.attributes
        return cannot_join or _takes_part(response.node)

    with session.console.patience("the private network"):
        wait_until(is_settled, REACHED_S)
    return session.call(api.NODE_GET, id=node_id).node


def report(session: Session, settings: NetworkSettings) -> None:
    """Wait until it is known whether the agent's node takes part, and say so."""
    console = session.console
    console.flush()
    node = _awaited_node(session)
    status = f"`encamp cluster network status {shlex.quote(node.name)}` on a server"
    if problem := node.attributes.get(PRIVATE_NETWORK_PROBLEM):
        console.warn(
            f"it takes no part in the private network yet: {clean(problem)}\n"
            f"It keeps trying; {status} shows the result."
        )
    elif not _takes_part(node):
        console.warn(
            f"no other node has reached it through the private network yet. Open the UDP port {settings.port} in "
            f"the firewalls of the nodes and of their provider; {status} shows the result"
        )
    elif BEHIND_NAT in node.attributes:
        console.line(
            "It takes part in the private network from behind NAT: routes and the mesh reach its tasks through the "
            f"tunnel. {status} shows its connections."
        )
    else:
        console.line(f"It takes part in the private network; {status} shows its connections.")


def _takes_part(node: Node) -> bool:
    return any(network.mode == PRIVATE_MODE for network in node.node_resources.networks)
