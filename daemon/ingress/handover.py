"""Takes over from the ingress process of another version, without closing the ports.

Theory: two Caddys of one user can listen on the same port. Once the new one serves the routes, the old one stops
listening, and ends when its clients have left. Predecessors are found among the processes, so that none is forgotten
if the agent or this process ends in between.
"""

import asyncio
import logging
import os
from contextlib import suppress
from pathlib import Path

import psutil

from daemon.ingress import caddy
from daemon.ingress.reloads import OVERLAP_S
from plugins.helpers.kinds import INGRESS

log = logging.getLogger("encamp.ingress")
#: how long downloads and WebSockets may keep a predecessor.
_DRAIN_S = 3600.0
_POLL_S = 2.0


def other_processes(directory: Path) -> list[psutil.Process]:
    """The ingress processes of this directory, without the calling one. Blocking."""
    processes = []
    for pid in psutil.pids():
        with suppress(OSError, psutil.Error):
            process = psutil.Process(pid)
            if (
                pid != os.getpid()
                and INGRESS.module in process.cmdline()
                and directory.samefile(f"/proc/{pid}/cwd")
            ):
                processes.append(process)
    return processes


def program_of(processes: list[psutil.Process]) -> str:
    """A path to the Caddy binary that one of these ingress processes runs, or "".

    The path names a descriptor that stays open, so it works even if the file has been replaced.
    """
    for process in processes:
        with suppress(OSError, ValueError, psutil.Error):
            (server,) = process.children()
            return f"/proc/self/fd/{os.open(f'/proc/{server.pid}/exe', os.O_RDONLY)}"
    return ""


def kill(process: psutil.Process) -> None:
    """Kill an ingress process. The Caddy that it has started ends too."""
    with suppress(psutil.Error):
        process.kill()


async def retire(process: psutil.Process, ports: tuple[int, ...]) -> None:
    """Let a predecessor stop listening and finish its requests, and then kill it."""
    try:
        await asyncio.sleep(OVERLAP_S)
        await caddy.stop_listening(process.pid)
        (server,) = process.children()
        async with asyncio.timeout(_DRAIN_S):
            while await asyncio.to_thread(_has_clients, server, ports):  # noqa: ASYNC110 - Caddy gives no event
                await asyncio.sleep(_POLL_S)
    except (OSError, ValueError, psutil.Error) as error:
        log.warning("the previous ingress process is ended with its connections: %r", error)
    finally:
        kill(process)
        caddy.admin_socket_of(process.pid).unlink(missing_ok=True)


def _has_clients(server: psutil.Process, ports: tuple[int, ...]) -> bool:
    return any(each.raddr and each.laddr.port in ports for each in server.net_connections("tcp"))
