"""Opens the connection for commands: the only place that tests replace."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from functools import partial
from typing import NamedTuple

import click

from daemon.cli.connection.session import ConnectionPort, Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.rpc.address import is_http, split_addresses
lazy from daemon.cli.connection.failover import FailoverConnection
lazy from daemon.rpc.over_http import HttpConnection
lazy from daemon.rpc.sync_client import Connection


class _Shared(NamedTuple):
    stack: ExitStack
    connections: dict[tuple[object, ...], ConnectionPort]


_shared = ContextVar[_Shared | None]("shared", default=None)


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
    with ExitStack() as own:
        connection = _take(settings, console, own)
        _name_agent(connection, console, is_typed=is_typed)
        yield Session(connection, settings, console)


@contextmanager
def shared() -> Iterator[None]:
    """Keep the connections of sessions open until the block ends, for later sessions with the same agent and token."""
    with ExitStack() as stack, _shared.set(_Shared(stack, {})):
        yield


def share() -> None:
    """Share the connections of sessions until the command ends."""
    # `ExitStack.enter_context` would import `inspect`, which is slow
    block = shared()
    block.__enter__()
    click.get_current_context().call_on_close(partial(block.__exit__, None, None, None))


def _take(settings: Settings, console: Console, own: ExitStack) -> ConnectionPort:
    stack, connections = _shared.get() or _Shared(own, {})
    key = (settings.address, settings.key_file, settings.token, *sorted(settings.tls.items()))
    if key not in connections:
        with console.patience("the agent to accept the connection"):
            connections[key] = open_to(settings.address, settings)
        stack.callback(connections[key].close)
    return connections[key]


def _name_agent(connection: ConnectionPort, console: Console, *, is_typed: bool) -> None:
    if connection.others and is_typed:
        console.note(
            f"Using the agent at {connection.address}. You have other agents on this machine: select one with "
            f"`-address {connection.others[0]}`" + "".join(f" or `{each}`" for each in connection.others[1:])
        )
