"""`python -m daemon.proxy DIR`: the proxy of one node. It exits when its table has no allocation left."""

from __future__ import annotations

import asyncio
import fcntl
import gc
import logging
import os
import socket
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

from daemon.model.base import decode, encode
from daemon.proxy.members import Members
from daemon.proxy.table import LOCK, RELOAD, SOCKET, TABLE, Table
from plugins.openfiles import raise_own
from plugins.syscalls import forbid_new_privileges

log = logging.getLogger("encamp.proxy")

_REQUEST_S = 10.0
_RETRY_S = 0.5
_FILES = 1 << 20


async def _load(members: Members, path: str) -> bool:
    """Returns False when nothing is left to do."""
    try:
        table = decode(Path(path).read_bytes(), Table)
    except FileNotFoundError:
        table = Table()
    await members.load(table)
    return bool(table.members)


async def _receive(agent: socket.socket) -> tuple[bytes, list[int]]:
    """A request, and the descriptors that come with it."""
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(agent, is_readable.set)
    try:
        await asyncio.wait_for(is_readable.wait(), _REQUEST_S)
    finally:
        loop.remove_reader(agent)
    return socket.recv_fds(agent, 1, 1)[:2]


async def _serve(control: socket.socket) -> None:
    """Answer the agent, one request at a time.

    The proxy listens for nobody until the agent has given it a table, since the stored one may allow too much. For the
    same reason, a table that cannot be loaded ends it.
    """
    loop, members = asyncio.get_running_loop(), Members()
    gc.freeze()
    is_needed = True
    while is_needed:
        try:
            agent, _ = await loop.sock_accept(control)
        except OSError as error:  # no file descriptor is left
            log.warning("cannot accept a request of the agent: %r", error)
            await asyncio.sleep(_RETRY_S)
            continue
        with agent, ExitStack() as opened:
            try:
                request, fds = await _receive(agent)
            except OSError as error:
                log.warning("a request of the agent was cut off: %r", error)
                continue
            for fd in fds:
                opened.callback(os.close, fd)
            if request == RELOAD:
                is_needed = await _load(members, f"/proc/self/fd/{fds[0]}" if fds else TABLE)
            answer = encode(members.report(with_traffic=request != RELOAD))
            with suppress(OSError):  # the agent asks again
                await asyncio.wait_for(loop.sock_sendall(agent, answer), _REQUEST_S)


def main(directory: str) -> int:
    """Returns the exit status."""
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s", level=logging.INFO)
    # relative names keep the socket's path short, whatever the directory
    os.chdir(directory)
    os.umask(0o077)
    with open(LOCK, "w") as lock, socket.socket(socket.AF_UNIX) as control:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return os.EX_TEMPFAIL
        raise_own(_FILES)
        forbid_new_privileges()
        Path(SOCKET).unlink(missing_ok=True)
        control.bind(SOCKET)
        control.listen()
        control.setblocking(False)
        asyncio.run(_serve(control))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
