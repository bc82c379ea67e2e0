"""The main loop of a process that outlives the agent, and gets its table through a socket in its directory."""

import asyncio
import fcntl
import gc
import logging
import os
import socket
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import ExitStack, suppress
from pathlib import Path

from daemon.model.base import Wire, encode
from daemon.proxy.table import LOCK, QUERY, RELOAD, SOCKET, STATS, TABLE
from plugins.openfiles import raise_own
from plugins.syscalls import forbid_new_privileges
from plugins.waits import until_ready

log = logging.getLogger("encamp.proxy")

_REQUEST_S = 10.0
_RETRY_S = 0.5
_FILES = 1 << 20


async def _receive(agent: socket.socket) -> tuple[bytes, list[int]]:
    """A request, and the descriptors that come with it."""
    await asyncio.wait_for(until_ready(agent.fileno()), _REQUEST_S)
    return socket.recv_fds(agent, 1, 1)[:2]


async def serve(
    control: socket.socket,
    load: Callable[[str], Awaitable[bool]],
    report: Callable[[bool], Wire],
    query: Callable[[str], Wire] | None = None,
) -> None:
    """Answer the agent, one request at a time, until `load` returns False for the path of a table.

    Nothing is served until the agent has given it a table, since the stored one may allow too much. For the
    same reason, a table that cannot be loaded ends the process.
    """
    loop = asyncio.get_running_loop()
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
                is_needed = await load(f"/proc/self/fd/{fds[0]}" if fds else TABLE)
            if request == QUERY and query is not None and fds:
                answer = encode(query(f"/proc/self/fd/{fds[0]}"))
            else:
                answer = encode(report(request == STATS))
            with suppress(OSError):  # the agent asks again
                await asyncio.wait_for(loop.sock_sendall(agent, answer), _REQUEST_S)


def main(directory: str, run: Callable[[socket.socket], Coroutine[None, None, None]]) -> int:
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
        asyncio.run(run(control))
    return 0
