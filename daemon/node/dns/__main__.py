"""`python -m daemon.node.dns SOCKET FD...`: the standby, which answers DNS queries while the agent is away.

Theory: it has the agent's sockets, and reads snapshots from standard input. When that ends, so has the agent, and the
standby answers from the last snapshot. It gives the sockets to the next agent, and exits. The first FD listens on
SOCKET. It also answers while the agent hangs, which it notices by the missing pings.
"""

import asyncio
import importlib
import logging
import os
import socket
import struct
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from daemon.aio.futures import first
from daemon.aio.signal import Signal
from daemon.model.base import decode
from daemon.model.errors import Unavailable
from daemon.node.dns.aliases import Aliases
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Responder
from daemon.node.dns.snapshot import Snapshot, resume
from daemon.node.identity import Identity
from daemon.node.network.programs import has_link
from plugins.helpers.pings import answer_pings
from plugins.syscalls import forbid_new_privileges

#: without a bridge, and without a query for one of its names for this long, it exits: probably no task is left.
_IDLE_S = 3600.0
_POLL_S = 2.0
_SEND_S = 10.0
#: the agent pings every second, and resolvers wait for five.
_SILENT_S = 2.0


class _NoServer:
    async def call(self, *_: Any, **__: Any) -> Any:
        raise Unavailable("the agent is not running")


def _responder(data: bytes, fds: Sequence[int]) -> Responder:
    """Answers from a snapshot, at copies of the sockets."""
    lookup = Lookup(Identity(node_id="", secret_id=""), _NoServer())
    aliases = Aliases(tuple, lookup)
    names = Responder(lookup, aliases)
    resume(decode(data, Snapshot), [os.dup(fd) for fd in fds], names, lookup, aliases)
    return names


class _Agent:
    """What the standby knows of the agent that has started it."""

    def __init__(self) -> None:
        self.snapshot = b""
        self._pings = Signal()
        answer_pings(self._pings.notify)

    async def read_snapshots(self) -> None:
        """Returns at the end of the agent. It may have died in the middle of a snapshot."""
        feed = asyncio.StreamReader()
        loop = asyncio.get_running_loop()
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(feed), sys.stdin)
        with suppress(ConnectionError, EOFError):
            while True:
                size = int.from_bytes(await feed.readexactly(4))
                self.snapshot = await feed.readexactly(size)

    async def answer_while_silent(self, fds: Sequence[int]) -> None:
        """Runs for ever."""
        await self._pings.wait_past(0)
        while True:
            seen = self._pings.value
            if await self._pings.wait_past(seen, _SILENT_S) or not self.snapshot:
                continue
            names = _responder(self.snapshot, fds)
            try:
                await self._pings.wait_past(seen)
            finally:
                await names.close()


def _hand_over(agent: socket.socket, fds: Sequence[int], data: bytes) -> bool:
    """Returns whether the next agent has everything."""
    with agent, suppress(OSError):
        if (
            struct.unpack("3i", agent.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1]
            == os.geteuid()
        ):
            agent.settimeout(_SEND_S)
            socket.send_fds(agent, [b"s"], fds)
            agent.sendall(data)
            return True
    return False


async def _serve(path: str, control: socket.socket, fds: Sequence[int]) -> None:
    agent = _Agent()
    await first(agent.read_snapshots(), agent.answer_while_silent(fds))
    if not (data := agent.snapshot):
        return
    loop = asyncio.get_running_loop()
    names = _responder(data, fds)
    is_asked, used_s = asyncio.Event(), loop.time()
    loop.add_reader(control, is_asked.set)
    # no agent could take the ports back once the data directory is gone
    while os.path.exists(path) and loop.time() - used_s < _IDLE_S:
        with suppress(OSError):
            await asyncio.wait_for(is_asked.wait(), _POLL_S)
            is_asked.clear()
            if _hand_over(control.accept()[0], fds, data):
                break
        if names.is_used.is_set() or has_link(names.bridge):
            names.is_used.clear()
            used_s = loop.time()
    await names.close()


def main(path: str, control_fd: int, *fds: int) -> None:
    """Run until the next agent has taken over."""
    logging.basicConfig(format="%(asctime)s %(levelname)s DNS standby: %(message)s")
    forbid_new_privileges()
    path = os.path.abspath(path)
    os.chdir("/")
    # now, because an upgrade may replace the files before they are needed
    importlib.import_module("daemon.node.dns.zone")
    with socket.socket(fileno=control_fd) as control:
        control.setblocking(False)
        asyncio.run(_serve(path, control, fds))


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
