"""Keeper: keeps this process connected to its supervisor, even when the supervisor ends or the connection breaks.

Theory: one asyncio task owns the connection. When it breaks, the task connects again, and starts a new supervisor if
necessary. Then both sides are synchronised: this process reports the exit statuses that it has collected meanwhile,
opens the spare ends of the pipes, and watches tasks that have become its children. A supervisor that hangs is killed
by the link's watchdog. One that is only slow stays, and `problem` says so.
With `may_idle`, a supervisor that has had no task for a while is ended to free its memory; the next request starts one.
Everything runs on the event loop on which the keeper was created; `here` transfers calls from other loops to it.
"""

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import msgspec

from plugins import openfiles
from plugins.common import DriverError
from plugins.loops import keep_running
from plugins.supervisor import launch, protocol
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.link import Failure, Link, LinkLost, error_of
from plugins.supervisor.reaper import Reaper, ensure_subreaper
from plugins.supervisor.records import STREAMS, Records
from plugins.supervisor.types import (
    SupervisorUnavailable,
    TaskInfo,
    cgroup_parent_of,
    key_of,
)

#: seconds that a request may take; the slowest one starts a container on a busy machine.
REQUEST_S = 45.0
#: seconds in which a new supervisor must start and answer.
CONNECT_S = 15.0
#: seconds between two checks for a slow supervisor, and seconds that each waits for the answer.
WATCH_S = 5.0
WATCH_ANSWER_S = 10.0
#: seconds between two sweeps, which reap ended supervisors and dead processes of adopted tasks.
_SWEEP_S = 1.0
#: seconds without a task or a request, after which a supervisor is ended; and seconds to wait for that end.
IDLE_S = 20.0
_IDLE_END_S = 2.0

#: how often a lost connection is made again at the start: an older supervisor goes in several steps.
_TRIES = 5


class Keeper:
    """The connection to the supervisor of one directory, and the resources that this process keeps for it."""

    def __init__(self, directory: Path, logger: logging.Logger, *, may_start: bool, may_idle: bool) -> None:
        self.directory = directory
        self.logger = logger
        #: the current problem with the supervisor, in words; empty when it answers.
        self.problem = ""
        self.pid = 0
        #: of the protocol that the supervisor speaks.
        self.version = protocol.VERSION
        #: pid of an older supervisor that was upgraded in place; 0: none.
        self._upgraded_pid = 0
        self._has_killed = False
        self.link: Link | None = None
        self.ready = asyncio.Event()
        self.spares = Spares(directory)
        self._loop = asyncio.get_running_loop()
        self._may_start = may_start
        self._may_idle = may_idle
        #: cleared while no supervisor runs because none is needed.
        self.wanted = asyncio.Event()
        self.wanted.set()
        self._used_s = time.monotonic()
        self._reports = asyncio.Event()
        self._reaper = Reaper(cgroup_parent_of(directory), self._reports.set)
        #: witnesses, and supervisors whose witness has ended; this process reaps them if they are its children.
        self._spawned: set[int] = set()
        #: pid of the last started supervisor that has not answered yet; 0: none.
        self._starting_pid = 0
        self._main: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Connect for the first time, then keep the connection. Raises: SupervisorUnavailable."""
        ensure_subreaper()
        try:
            for attempt in range(_TRIES):
                try:
                    await self._connect()
                    break
                except (LinkLost, Failure, TimeoutError) as error:
                    # the supervisor was just ending, or was being upgraded
                    if attempt == _TRIES - 1:
                        raise self._unavailable("hung up", CONNECT_S, str(error)) from error
        except BaseException:
            self._release()
            raise
        self.resume()

    def resume(self) -> None:
        """Keep the connection from now on: reconnect, or start another supervisor, whenever it is lost."""
        self._main = asyncio.create_task(
            keep_running("supervisor", self._keep), name=f"supervisor-keeper {self.directory}"
        )

    async def suspend(self) -> None:
        """Stop keeping the connection: do nothing when it is lost."""
        main, self._main = self._main, None
        if main is not None:
            main.cancel()
            await asyncio.gather(main, return_exceptions=True)

    async def _connect(self) -> None:
        """Connect to a supervisor that answers `hello`, and synchronise both sides."""
        link = await self._open_link()
        if self._may_start:
            link.watch()
        try:
            await self._greet(link)
        except BaseException:
            link.close()
            raise
        self.link = link
        self.ready.set()

    async def _open_link(self) -> Link:
        """Connect to the socket; if allowed, start a supervisor when none listens. Raises: SupervisorUnavailable."""
        deadline_s = time.monotonic() + CONNECT_S
        try:
            while True:
                try:
                    return Link(launch.connect(self.directory), self._on_event)
                except BlockingIOError:
                    why = "its queue of connections is full"
                except FileNotFoundError, ConnectionRefusedError:
                    why = launch.last_words(self.directory)
                    self._reap_supervisors()
                    is_starting = self._starting_pid in self._spawned
                    if self._may_start and not is_starting:
                        self._starting_pid = launch.spawn(self.directory)
                        self._spawned.add(self._starting_pid)
                if time.monotonic() > deadline_s:
                    raise self._unavailable("did not come up", CONNECT_S, why)
                await asyncio.sleep(0.02)
        except OSError as error:
            raise SupervisorUnavailable(
                f"cannot start the supervisor for {self.directory}: {error}"
            ) from error

    async def _greet(self, link: Link) -> None:
        """Report the exits that were collected, replace an older supervisor, and watch its tasks and their pipes."""
        reports = list(self._reaper.collected.values())
        hello = await self.ask(
            link, "hello", CONNECT_S, version=protocol.VERSION, exited=reports, files=openfiles.GIVEN
        )
        self.pid = int(hello["pid"])
        # an agent with a lower limit for open files may have started it
        openfiles.share_own(self.pid)
        self._spawned.add(self.pid)
        self._starting_pid = 0
        self.version = int(hello["version"])
        if self.version < protocol.VERSION:
            await self._replace_outdated(link)
        for item in reports:
            self._reaper.collected.pop(item["id"], None)
        tasks = await list_tasks(lambda after: self.ask(link, "list", CONNECT_S, after=after))
        self.spares.keep_only({task.key for task in tasks})
        for task in tasks:
            if not task.drained:
                self.spares.open(task.key)
            if task.state != "exited" and task.pid:
                self._reaper.take(task.id, task.pid, task.start)

    async def _replace_outdated(self, link: Link) -> None:
        """Replace a supervisor of an older version. Raises LinkLost on success, so that the caller connects again.

        The first call asks it to upgrade in place. That changes nothing if it runs from an older installation, so a
        second call for the same process shuts it down, or kills it if it refuses.
        """
        if self._upgraded_pid != self.pid:
            self._upgraded_pid = self.pid
            self.logger.info(
                "the supervisor (pid %d) is older than this agent; upgrading it in place", self.pid
            )
            await self.ask(link, "upgrade", CONNECT_S)
        else:
            try:
                await self.ask(link, "shutdown", CONNECT_S)
            except Failure:
                # kill only once: if the successor is outdated too, every further one would be
                if self._has_killed or not launch.kill_if_witnessed(self.pid):
                    self.logger.warning(launch.TOO_OLD, self.pid)
                    return
                self._has_killed = True
                self.logger.info("replacing the supervisor (pid %d); its tasks keep running", self.pid)
        async with asyncio.timeout(CONNECT_S):
            await link.closed.wait()
        raise LinkLost("the supervisor is being upgraded")

    async def _keep(self) -> None:
        """Keep the connection for the whole life of the client. Owned by the client; cancelled by `close`."""
        while True:
            link = self.link
            assert link is not None
            was_idle = await self._serve(link)
            link.close()
            self.ready.clear()
            if was_idle:
                self.pid = 0
                await self.end(_IDLE_END_S)
                await self.wanted.wait()
            else:
                self.logger.warning(
                    "lost the supervisor of %s (pid %d); connecting again", self.directory, self.pid
                )
            await self._reconnect()

    async def _reconnect(self) -> None:
        """Try to connect, with backoff, until it succeeds. Meanwhile, `problem` has the last error."""
        delay_s = 0.0
        while True:
            try:
                await self._connect()
                break
            except (DriverError, Failure, LinkLost, TimeoutError) as error:
                self.problem = str(error) or "it did not respond in time"
                delay_s = min(5.0, delay_s * 2) if delay_s else 0.2
                self.logger.error("supervisor of %s: %s; next try in %.1f s", self.directory, error, delay_s)
                await asyncio.sleep(delay_s)
        self.problem = ""
        self.logger.info("supervisor of %s is there (pid %d)", self.directory, self.pid)

    async def _serve(self, link: Link) -> bool:
        """Serve one connection until it ends: reports of reaped tasks, sweeps, checks. True if it was idle."""
        asked_s = time.monotonic()
        link.on_close = self._reports.set
        while not link.closed.is_set():
            try:
                async with asyncio.timeout(_SWEEP_S):
                    await self._reports.wait()
            except TimeoutError:
                pass  # nothing to report: continue with the regular checks
            self._reap_supervisors()
            self._reaper.sweep()
            try:
                await self._report(link)
                if time.monotonic() - asked_s >= WATCH_S:
                    asked_s = time.monotonic()
                    await self.ask(link, "hello", WATCH_ANSWER_S)
                    self.problem = ""
                if self._may_idle and await self._end_if_idle(link):
                    return True
            except SupervisorUnavailable as error:
                self.problem = str(error)
            except LinkLost, Failure:
                continue
        return False

    async def _end_if_idle(self, link: Link) -> bool:
        """Shut down a supervisor that has no tasks and has had no request for a while. Returns whether it did."""
        if time.monotonic() - self._used_s < IDLE_S:
            return False
        asked_s = self._used_s = time.monotonic()
        page = await self.ask(link, "list", WATCH_ANSWER_S, after="")
        was_used_meanwhile = self._used_s != asked_s
        if page["tasks"] or was_used_meanwhile:
            return False
        # from here on, requests wait for the next supervisor
        self.ready.clear()
        self.wanted.clear()
        try:
            await self.ask(link, "shutdown", WATCH_ANSWER_S)
        except BaseException:
            self.ready.set()
            self.wanted.set()
            raise
        return True

    async def _report(self, link: Link) -> None:
        self._reports.clear()
        # a failed report is repeated at the next sweep
        for item in list(self._reaper.collected.values()):
            await self.ask(link, "exited", WATCH_ANSWER_S, **item)
            self._reaper.collected.pop(item["id"], None)

    def _on_event(self, message: dict[str, Any]) -> None:
        if message["event"] == "drained":
            self.spares.close(key_of(message["id"]))
        elif message["event"] == "reap":
            self._reaper.take(message["id"], message["pid"], message["start"])

    def _unavailable(self, what: str, seconds: float, why: str = "") -> SupervisorUnavailable:
        pid = launch.pid_of(self.directory)
        hint = f"; see {self.directory / protocol.LOG_NAME}"
        state = ""
        if pid and _state_of(pid) == "T":
            state = " is stopped and"
            hint = f"; resume it with `kill -CONT {pid}`"
        detail = f" ({why})" if why else ""
        return SupervisorUnavailable(
            f"the supervisor of {self.directory} (pid {pid}){state} {what} within {seconds:g} s{detail}{hint}"
        )

    async def ask(self, link: Link, op: str, seconds: float, **fields: Any) -> dict[str, Any]:
        """Send one request on one connection, with a deadline."""
        number, future = link.request(op, deadline=time.monotonic() + seconds, **fields)
        try:
            # the supervisor drops the request after the deadline; the extra second is for an answer sent just before it
            async with asyncio.timeout(seconds + 1.0):
                return await future
        except TimeoutError:
            raise self._unavailable(f"did not respond to {op!r}", seconds) from None
        finally:
            link.forget(number)

    async def call(self, op: str, seconds: float = REQUEST_S, **fields: Any) -> dict[str, Any]:
        """Send a request, and repeat it after a lost connection, until its deadline."""
        deadline_s = time.monotonic() + seconds
        while True:
            left_s = deadline_s - time.monotonic()
            try:
                async with asyncio.timeout(max(0.0, left_s)):
                    link = await self.current()
            except TimeoutError:
                raise self._unavailable(f"could not be reached for {op!r}", seconds, self.problem) from None
            try:
                return await self.ask(link, op, max(0.1, deadline_s - time.monotonic()), **fields)
            except LinkLost:
                continue
            except Failure as failure:
                raise error_of(failure) from None

    async def current(self) -> Link:
        """Wait for an open connection; the caller sets the deadline."""
        self._used_s = time.monotonic()
        self.wanted.set()
        while True:
            await self.ready.wait()
            if self.link is not None and not self.link.closed.is_set():
                return self.link
            # the connection has just broken; `_connect` sets the event again for the next one
            self.ready.clear()

    async def here[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the client's own event loop, from any loop."""
        if asyncio.get_running_loop() is self._loop:
            return await work
        if self._loop.is_closed():
            work.close()
            raise SupervisorUnavailable(f"the client of the supervisor of {self.directory} is closed")
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    def _reap_supervisors(self) -> None:
        for pid in list(self._spawned):
            if _has_ended(pid):
                self._spawned.discard(pid)

    async def end(self, seconds: float = CONNECT_S) -> None:
        """Wait for the end of the supervisor, which was told to shut down."""
        deadline_s = time.monotonic() + seconds
        # the end of a process that may not be our child gives no event, so check regularly
        while time.monotonic() < deadline_s and self._spawned:
            self._reap_supervisors()
            await asyncio.sleep(0.01)

    async def close(self) -> None:
        """Close the connection; the supervisor continues. Idempotent."""
        await self.suspend()
        self._release()

    @property
    def is_closed(self) -> bool:
        """True when the event loop of this keeper is closed."""
        return self._loop.is_closed()

    def _release(self) -> None:
        if self.link is not None:
            self.link.close()
        self.ready.clear()
        self.spares.close_all()
        self._reaper.close()


async def list_tasks(ask: Callable[[str], Awaitable[dict[str, Any]]]) -> list[TaskInfo]:
    """Collect all pages of `list`; `ask` gets the id after which a page starts."""
    tasks: list[TaskInfo] = []
    while True:
        page = await ask(tasks[-1].id if tasks else "")
        tasks += msgspec.convert(page["tasks"], list[TaskInfo])
        if not page["more"]:
            return tasks


def _state_of(pid: int) -> str:
    stat = read_stat(pid)
    return stat.state if stat else ""


def _has_ended(pid: int) -> bool:
    """Reap a supervisor that is our child, if it has ended. Also True when another one has ended."""
    try:
        return os.waitpid(pid, os.WNOHANG)[0] == pid
    except ChildProcessError:
        return _state_of(pid) in ("", "Z")


# Spares: additional read ends of the tasks' FIFOs, which the agent keeps open.
#
# Theory: output stays in a pipe only while some process has the pipe open. The supervisor reads the pipe, and the task
# itself has it open. The agent keeps it open too, but never reads from it. If the supervisor is killed while a task
# ends, the last output stays in the pipe for the next supervisor.


class Spares:
    """File descriptors by task key."""

    def __init__(self, directory: Path) -> None:
        self._records = Records(str(directory))
        self._fds: dict[str, list[int]] = {}

    def open(self, key: str, *, make: bool = False) -> None:
        """Open a task's FIFOs, unless they are open or missing. `make`: create them first, for a new task."""
        if key in self._fds:
            return
        if make:
            self._records.make_fifos(key)
        fds: list[int] = []
        try:
            for stream in STREAMS:
                path = os.path.join(self._records.path(key), stream)
                fds.append(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC))
        except FileNotFoundError:
            for fd in fds:
                os.close(fd)
            return
        self._fds[key] = fds

    def close(self, key: str) -> None:
        """Close a task's pipes. Idempotent."""
        for fd in self._fds.pop(key, ()):
            os.close(fd)

    def discard(self, key: str) -> None:
        """Close a task's pipes, and remove its directory if no supervisor has written a record there."""
        self.close(key)
        if not os.path.exists(os.path.join(self._records.path(key), "task.json")):
            self._records.remove(key)

    def keep_only(self, keys: set[str]) -> None:
        """Close the pipes of all tasks except these."""
        for key in set(self._fds) - keys:
            self.close(key)

    def close_all(self) -> None:
        """Close the pipes of all tasks."""
        self.keep_only(set())
