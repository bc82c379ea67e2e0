"""Session: a command that runs next to a task for a client (`alloc exec`). No record, no log; the client's descriptors.

Theory: the command is in the task's cgroup, so it never outlives the task. A parent-death signal ends it with the
supervisor, and `cancel` ends it with the client's connection. The client that started it gets its exit status.
"""

import os
lazy from collections.abc import Callable
lazy from typing import Any

from plugins import syscalls
from plugins.supervisor import spawn
from plugins.supervisor.kernel import all_stats, read_stat
from plugins.supervisor.kill import kill_members
from plugins.supervisor.loop import Loop
from plugins.supervisor.task import StartError, exit_of


class Session:
    """One command. Calls `on_end(exit status or None, error or None)` once."""

    def __init__(
        self,
        loop: Loop,
        spec: dict[str, Any],
        fds: list[int],
        on_end: Callable[[dict[str, Any] | None, StartError | None], None],
    ) -> None:
        """Start the command. The file descriptors are always closed here. Raises: StartError."""
        self._loop = loop
        self._spec = spec
        self._on_end = on_end
        try:
            self._child = spawn.fork(spec, (fds[0], fds[1], fds[2]), tied=True)
        except OSError as error:
            raise StartError(
                "spawn", f"cannot start a process: {error}", errno=error.errno, stage="fork"
            ) from error
        finally:
            for fd in fds:
                os.close(fd)
        self.pid = self._child.pid
        stat = read_stat(self.pid)
        self._start = stat.start if stat else 0
        self._pidfd = syscalls.pidfd_open(self.pid)
        self._error: StartError | None = None
        loop.watch(self._child.error_fd, self._on_exec)
        loop.watch(self._pidfd, self._on_exit)
        self._child.release()

    def _on_exec(self) -> None:
        if self._child.error_fd < 0:
            return
        self._loop.unwatch(self._child.error_fd)
        failure = self._child.result()
        if failure is not None:
            stage, number = failure
            self._error = StartError("spawn", os.strerror(number), errno=number, stage=stage)

    def _on_exit(self) -> None:
        result = os.waitid(syscalls.P_PIDFD, self._pidfd, os.WEXITED | os.WNOHANG)
        if result is None:
            return
        self._on_exec()
        self._loop.unwatch(self._pidfd)
        os.close(self._pidfd)
        self._pidfd = -1
        if self._error is not None:
            self._on_end(None, self._error)
        else:
            self._on_end(exit_of(result.si_code, result.si_status), None)

    def cancel(self) -> None:
        """Kill the command, and the processes that it has started in its session."""
        if self._pidfd < 0:
            return
        self._kill_inner()
        kill_members(self.pid, self._start)

    def _kill_inner(self) -> None:
        """Kill the process that a container runtime's `exec` has started in the container, in a session of its own."""
        path = self._spec.get("pid_file")
        if not path:
            return
        try:
            with open(path, encoding="ascii") as file:
                pid = int(file.read() or 0)
        except OSError, ValueError:
            # the file is not written yet, or the driver has removed it already. The process is the runtime's child
            for child in all_stats():
                if child.ppid == self.pid:
                    kill_members(child.pid, child.start)
            return
        stat = read_stat(pid)
        # the runtime wrote the file after this command was started, so an older process is a different one
        if pid and (stat is None or stat.start >= self._start):
            # if it has ended, its session may still have processes
            kill_members(pid, self._start)
