"""Runs Caddy without privileges, and loads configurations into it."""

import asyncio
import fcntl
import json
import os
import stat
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from daemon.config.settings import IngressNodeSettings
from daemon.ingress.site import Json, Version, version_in
from plugins.older_agents import CADDY_ADMIN_SOCKET
from plugins.private import private_directory, replace_private_file
from plugins.syscalls import become_listener, die_with_parent
from plugins.waits import kill_and_wait

#: relative, because Caddy's user cannot enter the directories above it.
HOME = Path("caddy")
_LOAD_S, _STOP_S, _QUERY_S = 60.0, 10.0, 2.0
_PIPE_BYTES = 1 << 20
#: the log is read in batches, so that a request does not cost a switch of processes.
_BATCH_S = 0.05


class Refused(OSError):
    """Caddy has refused a request, and keeps its previous configuration."""


def _admin_socket(ingress_pid: int) -> Path:
    """The admin socket of one Caddy. During an upgrade, two ingress processes share the directory."""
    return HOME / f"admin-{ingress_pid}.sock"


def admin_socket_of(predecessor_pid: int) -> Path:
    """The admin socket of a predecessor's Caddy."""
    path = _admin_socket(predecessor_pid)
    return path if path.exists() else HOME / CADDY_ADMIN_SOCKET


def _encoded(config: Json) -> bytes:
    listen = f"unix/{_admin_socket(os.getpid()).name}"
    admin = {"listen": listen, "origins": ["localhost"], "config": {"persist": False}}
    return json.dumps(config | {"admin": admin}).encode()


def write(name: str, text: str, settings: IngressNodeSettings) -> None:
    """Give Caddy a file. Raises: OSError."""
    replace_private_file(HOME / name, text.encode())
    if not os.getuid():
        os.chown(HOME / name, settings.uid, settings.uid, follow_symlinks=False)


def _executable(path: str, fd: int) -> str:
    """The path to execute: the program's own if every user can reach it, and else that of its descriptor.

    The descriptor works in a directory that only root can enter, but `top` shows its number as the name.
    """
    folders = Path(path).absolute().parents
    with suppress(OSError):
        if all(folder.stat().st_mode & stat.S_IXOTH for folder in (*folders, *Path(path).resolve().parents)):
            return os.path.abspath(path)
    return f"/proc/self/fd/{fd}"


@asynccontextmanager
async def running(
    settings: IngressNodeSettings, command: str, config: Json | None, log_fd: int = asyncio.subprocess.DEVNULL
) -> AsyncIterator[asyncio.subprocess.Process]:
    """A command of Caddy, which ends with the block, or with this process. Raises: OSError."""

    def confine() -> None:
        if not os.getuid():
            become_listener(settings.uid)
        die_with_parent()

    options = [] if config is None else ["--config", "-"]
    private_directory(HOME)
    if not os.getuid():
        os.chown(HOME, settings.uid, settings.uid)
    with open(settings.caddy, "rb") as program:
        process = await asyncio.create_subprocess_exec(
            "caddy",
            command,
            *options,
            executable=_executable(settings.caddy, program.fileno()),
            pass_fds=[program.fileno()],
            cwd=HOME,
            # fewer garbage collections make up for much of the cost of the access log
            env={"HOME": ".", "GOGC": "300"},
            stdin=asyncio.subprocess.PIPE,
            stdout=log_fd,
            stderr=log_fd,
            preexec_fn=confine,
        )
    try:
        assert process.stdin is not None
        if config is not None:
            process.stdin.write(_encoded(config))
        process.stdin.close()
        yield process
    finally:
        await kill_and_wait(process)


def log_pipe(on_data: Callable[[bytes], None]) -> int:
    """The writing end of a pipe that is read as long as the event loop runs."""
    loop = asyncio.get_running_loop()
    reading, writing = os.pipe()
    with suppress(OSError):
        fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)

    def read() -> None:
        loop.remove_reader(reading)
        loop.call_later(_BATCH_S, loop.add_reader, reading, read)
        on_data(os.read(reading, _PIPE_BYTES))

    loop.add_reader(reading, read)
    return writing


async def version(settings: IngressNodeSettings) -> Version:
    """Ask the program for its version. Raises: OSError."""
    async with (
        asyncio.timeout(_LOAD_S),
        running(settings, "version", None, asyncio.subprocess.PIPE) as process,
    ):
        output, _ = await process.communicate()
    if process.returncode:
        raise OSError(f"`{settings.caddy} version` has exited with code {process.returncode}")
    return version_in(output.decode(errors="replace"))


async def is_valid(settings: IngressNodeSettings, config: Json) -> bool:
    """Whether `caddy validate` accepts the configuration. Raises: OSError."""
    async with asyncio.timeout(_LOAD_S), running(settings, "validate", config) as process:
        return await process.wait() == 0


async def load(config: Json) -> None:
    """Replace the configuration of the running Caddy. Raises: OSError."""
    await _ask("POST /load", _encoded(config), _LOAD_S)


async def ping() -> None:
    """Check that Caddy responds.

    Any response counts. A request for the configuration would wait for a reload. Raises: OSError.
    """
    with suppress(Refused):
        await _ask("GET /reverse_proxy/upstreams", b"", _LOAD_S)


async def busy_instances() -> set[str] | None:
    """The names of the instances that have open requests; None if Caddy does not say."""
    with suppress(OSError, ValueError):
        instances = json.loads(await _ask("GET /reverse_proxy/upstreams", b"", _QUERY_S))
        return {instance["address"] for instance in instances if instance["num_requests"]}
    return None


async def stop_listening(predecessor_pid: int) -> None:
    """Close the ports of a predecessor.

    The Caddy of that ingress process still completes its requests. Raises: OSError.
    """
    await _ask("POST /config/apps", b"{}", _STOP_S, admin_socket_of(predecessor_pid))


async def _ask(request: str, body: bytes, deadline_s: float, socket: Path | None = None) -> str:
    """Send a request to the admin API, and return the response's body.

    Waits for a Caddy that is starting. Raises: OSError.
    """
    # without must-revalidate, Caddy would not read a changed file again
    head = (
        f"{request} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        f"Cache-Control: must-revalidate\r\nContent-Length: {len(body)}\r\n\r\n"
    )
    async with asyncio.timeout(deadline_s):
        while True:
            with suppress(FileNotFoundError, ConnectionRefusedError):
                reader, writer = await asyncio.open_unix_connection(socket or _admin_socket(os.getpid()))
                break
            await asyncio.sleep(0.02)
        try:
            writer.write(head.encode() + body)
            status, _, text = (await reader.read()).decode(errors="replace").partition("\r\n\r\n")
        finally:
            writer.close()
    if status.split()[1:2] != ["200"]:
        with suppress(ValueError, KeyError):
            text = json.loads(text)["error"]
        raise Refused(text.rpartition("loading new config: ")[2][-300:] or "it has closed the connection")
    return text
