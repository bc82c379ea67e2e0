"""Opens the connection for commands: the only place that tests replace."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from daemon.cli.connection.session import ConnectionPort, Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.rpc.address import is_http, split_addresses
lazy from daemon.cli.connection.failover import FailoverConnection
lazy from daemon.rpc.over_http import HttpConnection
lazy from daemon.rpc.sync_client import Connection


def _blocking(address: str, key_file: str) -> ConnectionPort:
    connection: ConnectionPort = Connection.open(address or None, key_file=key_file)
    return connection


#: (`-address` or "", `-key-file` or "") -> an open connection. Raises Unavailable when no agent answers.
connect: Callable[[str, str], ConnectionPort] = _blocking


def open_to(address: str, settings: Settings) -> ConnectionPort:
    """A connection by RPC, or over HTTP for such an address. Raises: Unavailable, PermissionDenied, InvalidInput."""
    addresses = split_addresses(address)
    if len(addresses) == 1 and not (settings.has_context_address and "tls-server-name" in settings.tls):
        return _open_one(settings, addresses[0])
    return FailoverConnection(addresses, settings, partial(_open_one, settings))


def _open_one(settings: Settings, address: str, timeout_s: float = 0.0) -> ConnectionPort:
    if not is_http(address):
        return connect(address, settings.key_file)
    return HttpConnection(address, settings.token, settings.tls, timeout_s)


@contextmanager
def session(
    settings: Settings, console: Console | None = None, *, is_typed: bool = True, without_token: bool = False
) -> Iterator[Session]:
    """Connect to the agent for one command. Prints which agent it is, if the user has several and named none."""
    settings.merge_environment(os.environ)
    settings.token = "" if without_token else settings.token
    console = console or Console(settings.color)
    console.repeated = settings.repeated
    with console.patience("the agent to accept the connection"):
        connection = open_to(settings.address, settings)
    if connection.others and is_typed:
        console.note(
            f"Using the agent at {connection.address}. You have other agents on this machine: select one with "
            f"`-address {connection.others[0]}`" + "".join(f" or `{each}`" for each in connection.others[1:])
        )
    try:
        yield Session(connection, settings, console)
    finally:
        connection.close()
