"""The agent's process: builds the agent, runs it until a signal or a fatal error, and closes it cleanly.

Start-up order: logging, data_dir lock, ipc socket, server role, node role, TCP socket. Shutdown is the reverse. SIGTERM
or SIGINT at any step has the same effect: the agent closes what has been started and exits with code 0.
"""

import asyncio
import contextlib
import faulthandler
import gc
import logging
import os
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from daemon.agent.agent import Agent
from daemon.agent.logs import log_path, set_up
from daemon.agent.notify import Notifier
from daemon.agent.stacks import stacks
from daemon.aio.scope import Scope
from daemon.config.settings import AgentConfig
from daemon.model.errors import EncampError
from daemon.model.monitoring.internal_errors import without_secrets
from plugins import openfiles, syscalls
from plugins.folder import Folder
from plugins.mounts import unmount_below
from plugins.private import private_directory

log = logging.getLogger("encamp.agent")

#: open files that an agent may need: one for each connected agent and command, two for each task, and some of its own.
_FILES_MAX = 65_536
_FILES_MIN = 512
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


class _Stop:
    """The request to stop, by SIGINT or SIGTERM. A second signal ends the process at once.

    A signal that comes before the event loop runs is only noted, so that nothing is left half built.
    """

    def __init__(self) -> None:
        self._name = ""
        self._asked = asyncio.Event()
        for number in _STOP_SIGNALS:
            signal.signal(number, self._count)

    def _count(self, number: int, frame: object) -> None:
        if self._name:
            os._exit(130)
        self._note(number)

    def _note(self, number: int) -> None:
        self._name = signal.Signals(number).name
        self._asked.set()

    async def wait(self) -> None:
        """Let the running loop handle the signals, and return when one has come."""
        for number in _STOP_SIGNALS:
            # the loop may report a signal that `_count` has seen already, so it must not count it again
            asyncio.get_running_loop().add_signal_handler(number, self._note, number)
        await self._asked.wait()
        for number in _STOP_SIGNALS:
            signal.signal(number, self._count)
        log.info("caught %s, shutting down", self._name)


def _remove_temporary(data_dir: Path) -> None:
    """A CSI volume may still be mounted in it, and must keep its data."""
    try:
        unmount_below(data_dir)
        with Folder.at(data_dir.parent) as parent:
            parent.remove(data_dir.name)
    except OSError as error:
        log.warning("the temporary directory %s cannot be removed: %s", data_dir, error)


def run_agent(config: AgentConfig, read_again: Callable[[], AgentConfig]) -> int:
    """Run an agent until it is told to stop. Returns the exit code: 0, or 1 after an error that was printed."""
    stop = _Stop()
    with contextlib.ExitStack() as stack:
        if not config.data_dir:
            # only -dev may run without a data_dir: nothing of it shall remain
            data_dir = Path(tempfile.mkdtemp(prefix="encamp-dev-"))
            stack.callback(_remove_temporary, data_dir)
        else:
            data_dir = Path(config.data_dir)
        try:
            close_to_others(config, data_dir)
        except OSError as error:
            # there is no log yet
            print(
                f"Error: cannot use {error.filename or data_dir} for the agent's data: {error.strerror}. "
                f"Choose a data_dir that uid {os.geteuid()} can write",
                file=sys.stderr,
            )
            return 1
        try:
            monitor = set_up(config.log)
            notifier = Notifier(os.environ)
            # a crash, or systemd's watchdog, leaves the stacks of all threads in the journal
            faulthandler.enable()
            for warning in config.warnings:
                log.warning("%s", warning)
            # orphans of a dead supervisor become our children, so that their exit codes are not lost
            syscalls.become_subreaper()
            if allow_files() < _FILES_MIN:
                log.warning(
                    "this process may have %d open files, which is too few for more than a handful of connections; "
                    "allow it %d (ulimit -n, or LimitNOFILE in the systemd unit)",
                    allow_files(),
                    _FILES_MAX,
                )
            agent = Agent(config, data_dir, monitor, notifier)
            # asyncio's own loop: uvloop was no faster with a busy server
            return asyncio.run(_main(agent, notifier, read_again, stop))
        except (EncampError, OSError) as error:
            log.error("the agent cannot start: %s", error)
            print(f"Error: {error}", file=sys.stderr)
            return 1


def close_to_others(config: AgentConfig, data_dir: Path) -> None:
    """Create the data directory, and the log directory if it is inside, with private permissions.

    This comes before the log is set up, which would create them readable for everybody.

    Raises: OSError.
    """
    private_directory(data_dir, passable=True)
    path = log_path(config.log)
    if path is not None and data_dir in path.parent.parents:
        private_directory(path.parent)


def allow_files() -> int:
    """Raise the limit of open files as far as the system allows: the usual default is 1,024."""
    return openfiles.raise_own(_FILES_MAX)


def _reload(agent: Agent, notifier: Notifier, read_again: Callable[[], AgentConfig]) -> None:
    """Read the configuration again. What is wrong with it is logged, and changes nothing."""
    notifier.reloading()
    try:
        agent.reload(read_again())
    except (EncampError, OSError) as error:
        log.error("the configuration was not reloaded, and nothing has changed: %s", error)
    notifier.ready()


async def _main(agent: Agent, notifier: Notifier, read_again: Callable[[], AgentConfig], asked: _Stop) -> int:
    """Start the agent, wait for the end, close it."""
    loop = asyncio.get_running_loop()
    stop: asyncio.Future[Any] = asyncio.ensure_future(asked.wait())
    loop.add_signal_handler(signal.SIGHUP, log.info, "SIGHUP: the agent is still starting")
    loop.add_signal_handler(
        signal.SIGUSR1, lambda: log.warning("SIGUSR1: what the agent is doing\n%s", stacks())
    )
    # this one also answers when the event loop hangs
    faulthandler.register(signal.SIGUSR1, all_threads=True, chain=True)
    # the command that started this process sets thresholds of garbage collection that are too high for a long run
    gc.set_threshold(10_000, 10, 10)
    starting: asyncio.Future[Any] = asyncio.ensure_future(agent.start())
    code = 0
    try:
        await asyncio.wait([starting, stop], return_when=asyncio.FIRST_COMPLETED)
        if starting.done():
            starting.result()
            # what is loaded now stays in memory: the garbage collector need not check it again
            gc.collect()
            gc.freeze()
            syscalls.malloc_trim()
            loop.add_signal_handler(signal.SIGHUP, _reload, agent, notifier, read_again)
            notifier.ready()
            ending: asyncio.Future[Any] = asyncio.ensure_future(agent.wait_fatal())
            await asyncio.wait([ending, stop], return_when=asyncio.FIRST_COMPLETED)
            if ending.done():
                log.critical("the agent is exiting: %s", ending.result())
                agent.runs.end(ending.result())
                code = 1
            ending.cancel()
    except Exception as error:
        agent.runs.end(without_secrets(error))
        raise
    finally:
        # before the shutdown, which an impatient operator may cut short
        agent.runs.end()
        notifier.stopping()
        if not starting.done():
            starting.cancel()
            await asyncio.wait([starting])
        async with Scope("stop") as scope:
            scope.spawn(_ask_for_time(agent, notifier), "stop timeout")
            await agent.close()
        stop.cancel()
    return code


async def _ask_for_time(agent: Agent, notifier: Notifier) -> None:
    """At a shutdown, the tasks have their own timeouts, which may add up to more than that of the unit."""
    while True:
        await asyncio.sleep(5)
        if agent.is_stopping_tasks:
            notifier.extend_timeout(60)
