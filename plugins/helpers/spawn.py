"""Starts helper processes: those that outlive the agent, and those that end with it."""

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import plugins
from plugins.helpers.kinds import Helper
from plugins.helpers.pings import Pings
from plugins.helpers.watchdog import Watchdog
from plugins.python_command import python_command
from plugins.waits import kill_and_wait

_LOG_MAX_BYTES = 1024 * 1024


def spawn_detached(
    helper: Helper,
    *arguments: str,
    log: Path,
    env: Mapping[str, str] | None = None,
    stdin: int = subprocess.DEVNULL,
    pass_fds: Sequence[int] = (),
) -> int:
    """Start a helper in a session of its own. Returns its pid; the caller must reap it. Raises: OSError.

    It gets nothing of the agent's environment, which may have secrets.
    """
    if log.exists() and log.stat().st_size > _LOG_MAX_BYTES:
        log.replace(log.with_suffix(".log.old"))
    with open(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as output:
        # not posix_spawn, which cannot start a session in some builds of Python
        process = subprocess.Popen(
            python_command(helper.module, *arguments, site_packages=helper.site_packages),
            env={"PYTHONPATH": str(Path(plugins.__file__).parent.parent), **(env or {})},
            stdin=stdin,
            stdout=output,
            stderr=output,
            pass_fds=pass_fds,
            start_new_session=True,
        )
    process.returncode = 0  # keeps `subprocess` from reaping it, and from warning that it still runs
    return process.pid


@asynccontextmanager
async def attached(
    helper: Helper, pass_fds: Sequence[int], *, end_s: float = 0.0
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a helper under a watchdog, with a pipe as its input. It must call `answer_pings`. Raises: OSError.

    After the block, it has `end_s` to exit by itself.
    """
    with closing(Pings()) as pings:
        process = await asyncio.create_subprocess_exec(
            *python_command(helper.module),
            stdin=asyncio.subprocess.PIPE,
            env={**os.environ, **pings.env},
            pass_fds=(*pass_fds, pings.fd),
        )
        assert process.stdin is not None
        try:
            with closing(Watchdog(helper, process.pid, pings.ping)):
                yield process
        finally:
            process.stdin.close()
            try:
                with suppress(TimeoutError):
                    await asyncio.wait_for(process.wait(), end_s)
            finally:
                # a closing scope cancels again before `end_s` is over
                await kill_and_wait(process)
