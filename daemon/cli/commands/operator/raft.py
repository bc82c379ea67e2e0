"""`encamp operator raft list-peers|remove-peer|transfer-leadership`."""

from functools import partial

import click

from daemon.api.autopilot import RAFT_REMOVE_PEER, RAFT_TRANSFER, SERVER_MEMBERS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete
from daemon.cli.terminal.text import clean
from daemon.cli.views import servers as view
from daemon.model.errors import InvalidInput
from daemon.model.server import ServerHealth

#: seconds to wait for a change, which needs answers from the other servers.
CHANGE_S = 30.0

_peer_argument = click.argument("server", required=False, shell_complete=complete.servers)
_peer_option = option("-peer-id", metavar="ID", help="Id of the server, instead of SERVER.")


@command("list-peers", example="encamp operator raft list-peers")
@verbose_option
@json_option
@with_session
def list_peers(session: Session, verbose: bool, as_json: bool) -> None:
    """List the Raft peers, and which of them are voters."""
    servers = session.call(SERVER_MEMBERS).servers
    session.show(servers, partial(view.peers, verbose=verbose), as_json=as_json)


@command("remove-peer", example="encamp operator raft remove-peer server-3")
@_peer_argument
@_peer_option
@json_option
@with_session
def remove_peer(session: Session, server: str | None, peer_id: str | None, as_json: bool) -> None:
    """Remove a server permanently. SERVER is its id, a unique prefix of it, or its name.

    Use it for a server that does not come back. The machine can return as a new server, with an empty data_dir.
    """
    named = server or peer_id
    if not named:
        raise InvalidInput("specify the server to remove; `encamp operator raft list-peers` lists them")
    removed = session.call(RAFT_REMOVE_PEER, id=named, timeout_s=CHANGE_S).server
    session.show(removed, f"Removed server {_words(removed)}", as_json=as_json)


@command("transfer-leadership", example="encamp operator raft transfer-leadership server-2")
@_peer_argument
@_peer_option
@json_option
@with_session
def transfer_leadership(session: Session, server: str | None, peer_id: str | None, as_json: bool) -> None:
    """Make another server the leader, for example before maintenance. Without SERVER, the best candidate is chosen."""
    leader = session.call(RAFT_TRANSFER, id=server or peer_id or "", timeout_s=CHANGE_S).server
    session.show(leader, f"Server {_words(leader)} is now the leader", as_json=as_json)


def _words(server: ServerHealth) -> str:
    return f"{clean(server.name)} ({server.id})" if server.name else server.id
