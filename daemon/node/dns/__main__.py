"""`python -m daemon.node.dns SOCKET FD...`: the standby, which answers DNS queries while the agent is away.

Theory: it has the agent's sockets, and reads snapshots from standard input. When that ends, so has the agent, and the
standby answers from the last snapshot. It gives the sockets to the next agent, and exits. The first FD listens on
SOCKET.
"""

from __future__ import annotations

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

from daemon.model.base import decode
from daemon.model.errors import Unavailable
from daemon.node.dns.aliases import Aliases
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Responder
from daemon.node.dns.snapshot import Snapshot, resume
from daemon.node.identity import Identity
from plugins.syscalls import forbid_new_privileges

#: without a query for one of its names for this long, it exits: it cannot know whether any task is left.
_IDLE_S = 3600.0
_POLL_S = 2.0
_SEND_S = 10.0


class _NoServer:
    async def call(self, *_: Any, **__: Any) -> Any:
        raise Unavailable("the agent is not running")


def _last_snapshot() -> bytes:
    """Wait for the end of the agent. It may have died in the middle of a snapshot."""
    last = b""
    with suppress(ConnectionError):
        while (size := int.from_bytes(sys.stdin.buffer.read(4))) and len(
            data := sys.stdin.buffer.read(size)
        ) == size:
            last = data
    return last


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


async def _serve(path: str, control: socket.socket, fds: Sequence[int], data: bytes) -> None:
    loop, lookup = asyncio.get_running_loop(), Lookup(Identity(node_id="", secret_id=""), _NoServer())
    aliases = Aliases(tuple, lookup)
    names = Responder(lookup, aliases)
    resume(decode(data, Snapshot), fds, names, lookup, aliases)
    is_asked, used_s = asyncio.Event(), loop.time()
    loop.add_reader(control, is_asked.set)
    # no agent could take the ports back once the data directory is gone
    while os.path.exists(path) and loop.time() - used_s < _IDLE_S:
        with suppress(OSError):
            await asyncio.wait_for(is_asked.wait(), _POLL_S)
            is_asked.clear()
            if _hand_over(control.accept()[0], fds, data):
                break
        if names.is_used.is_set():
            names.is_used.clear()
            used_s = loop.time()
    await names.close()


def main(path: str, control_fd: int, *fds: int) -> None:
    """Run until the next agent has taken over."""
    logging.basicConfig(format="%(asctime)s %(levelname)s DNS standby: %(message)s")
    forbid_new_privileges()
    # now, because an upgrade may replace the files before they are needed
    importlib.import_module("daemon.node.dns.zone")
    with socket.socket(fileno=control_fd) as control:
        control.setblocking(False)
        if data := _last_snapshot():
            asyncio.run(_serve(path, control, fds, data))


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
