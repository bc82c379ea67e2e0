"""`python -m daemon.proxy DIR`: the proxy of one node. It exits when its table has no allocation left."""

from __future__ import annotations

import asyncio
import fcntl
import gc
import logging
import os
import socket
import sys
from pathlib import Path

from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.proxy.members import Members
from daemon.proxy.table import LOCK, RELOAD, SOCKET, TABLE, Table
from plugins.openfiles import raise_own
from plugins.syscalls import forbid_new_privileges

log = logging.getLogger("encamp.proxy")

_REQUEST_S = 10.0
_FILES = 1 << 20


async def _load(members: Members) -> bool:
    """Returns False when nothing is left to do."""
    try:
        table = decode(Path(TABLE).read_bytes(), Table)
    except FileNotFoundError:
        table = Table()
    except (OSError, InvalidInput) as error:
        log.error("keeping the last routes, because the table cannot be read: %s", error)
        return True
    await members.load(table)
    return bool(table.members)


async def _serve(control: socket.socket) -> None:
    """Answer the agent, one request at a time."""
    loop, members = asyncio.get_running_loop(), Members()
    await _load(members)
    gc.freeze()
    is_needed = True
    while is_needed:
        agent, _ = await loop.sock_accept(control)
        try:
            with agent:
                request = await asyncio.wait_for(loop.sock_recv(agent, 1), _REQUEST_S)
                if request == RELOAD:
                    is_needed = await _load(members)
                answer = encode(members.report(with_traffic=request != RELOAD))
                await asyncio.wait_for(loop.sock_sendall(agent, answer), _REQUEST_S)
        except OSError as error:
            log.warning("a request of the agent was cut off: %r", error)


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
