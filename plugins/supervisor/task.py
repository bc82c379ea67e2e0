"""Task: one task in the supervisor, from its specification to its exit status.

Theory: these are the states. `starting`: the record is written, and the process waits. `launching`: only with a
launcher such as `runc run --detach`, which starts the real process and ends. `running`. `ending`: the main process is
dead, and its remaining processes are being killed. `exited`: the status is on disk, and is kept until `destroy`.
`lost`: a new supervisor has found the task dead; the agent that reaped it may still report its status.
When the main process ends, its status is read without reaping it (WNOWAIT). It is reaped only after its remaining
processes are dead: see `kill`. The record is always written before the action, so `adopt` can continue after a crash at
any point. If the disk is full, only a start depends on the record: other changes take effect, and the write is retried.
"""

import os
import signal
import time
lazy from collections.abc import Callable
lazy from typing import Any

from plugins import syscalls
from plugins.cgroups import group
from plugins.logs.limit import Bucket
from plugins.supervisor import spawn
from plugins.supervisor.kernel import boot_id, open_process, read_stat, send_signal
from plugins.supervisor.kill import MARKER, Killer
from plugins.supervisor.loop import Loop, Timer, log
from plugins.supervisor.protocol import UNKNOWN_EXIT
from plugins.supervisor.pump import Pump, enlarge, open_log
from plugins.supervisor.records import STREAMS, Records

TYPE_CHECKING = False
if TYPE_CHECKING:
    from plugins.cgroups.layout import Layout

#: seconds for an agent to report the status of a task that it has reaped.
REPORT_S = 10.0
_SAVE_S = 1.0


class StartError(Exception):
    """A failed start. The client gets `kind` and `details`."""

    def __init__(self, kind: str, message: str, **details: Any) -> None:
        super().__init__(message)
        self.kind = kind
        self.details = details


def exit_of(code: int, status: int) -> dict[str, Any]:
    """Return an exit status in the form for clients, from waitid's si_code and si_status."""
    if code == os.CLD_EXITED:
        return {"exit_code": status, "signal": 0, "oom_killed": False, "error": ""}
    return {"exit_code": 0, "signal": status, "oom_killed": False, "error": ""}


def unknown_exit() -> dict[str, Any]:
    """Return the status of a task whose end was not observed."""
    return {"exit_code": 0, "signal": 0, "oom_killed": False, "error": UNKNOWN_EXIT}


class Task:
    """One task. Created by the server; calls `on_change(task, what)` after each change.

    `what` is started, failed, abandoned, lost, exited or drained.
    """

    def __init__(
        self, loop: Loop, records: Records, record: dict[str, Any], on_change: Callable[[Task, str], None]
    ):
        self.loop = loop
        self.records = records
        self.record = record
        self.on_change = on_change
        self.id: str = record["id"]
        self.key: str = record["key"]
        self.spec: dict[str, Any] = record["spec"]
        self.layout: Layout | None = self.spec.get("cgroup")
        self.pumps: list[Pump] = []
        self.pidfd = -1
        self.error: StartError | None = None
        self.report_timer: Timer | None = None
        self._child: spawn.Child | None = None
        self._killer: Killer | None = None
        self._launch_timer: Timer | None = None
        self._save_timer: Timer | None = None

    @property
    def state(self) -> str:
        """The state, as in the record."""
        return str(self.record["state"])

    @property
    def main(self) -> tuple[int, int]:
        """(pid, start time) of the main process, or of the launcher while that is running; (0, 0) before the start."""
        return self.record.get("pid", 0), self.record.get("start", 0)

    @property
    def held(self) -> tuple[int, int]:
        """`main`, while a pidfd prevents the reuse of its pid; otherwise (0, start time)."""
        pid, start = self.main
        return (pid if self.pidfd >= 0 else 0), start

    @property
    def marker(self) -> str:
        """The value of the environment variable that marks the task's processes when there is no cgroup."""
        return self.records.path(self.key)

    @property
    def is_over(self) -> bool:
        """True when the task has ended, and its exit status is stored (it may be unknown)."""
        return self.state == "exited"

    @property
    def is_drained(self) -> bool:
        """True when all output is in the logs."""
        return not any(pump.is_open for pump in self.pumps)

    def info(self) -> dict[str, Any]:
        """Return the data for clients."""
        pid, start = self.main
        return {
            "id": self.id,
            "key": self.key,
            "state": self.state,
            "pid": pid,
            "start": start,
            "drained": self.is_drained,
            "exit": self.record.get("exit"),
        }

    def save(self, state: str, *, durable: bool = False, **changes: Any) -> None:
        """Change the record, and write it as soon as that is possible."""
        self.record.update(changes, state=state)
        is_retry = self._save_timer is not None
        self._cancel_save()
        try:
            self.records.save(self.key, self.record, durable=durable or is_retry)
        except OSError as error:
            if not is_retry:
                log(f"{self.id}: cannot write its record ({error}); retrying every {_SAVE_S:g} s")
            self._save_timer = self.loop.later(_SAVE_S, lambda: self.save(self.state))

    def _cancel_save(self) -> None:
        if self._save_timer is not None:
            self._save_timer.cancel()
            self._save_timer = None

    # -- start

    def begin(self) -> None:
        """Fork the process and let it run. The result is reported by on_change: started or failed."""
        fds: list[int] = []
        try:
            self.records.make_fifos(self.key)
            self.records.save_environment(self.key, self.spec["env"])
            self.records.save(self.key, self.record)
            self.open_pumps()
            fds.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
            fds += [self._open_for_task(stream) for stream in STREAMS]
            for number, path in enumerate(self.spec.get("stdio") or ()):
                fds.append(self._open_attached(path, is_input=number == 0))
            if self.layout is not None and not self.spec.get("launcher"):
                for problem in group.create(self.layout):
                    log(f"{self.id}: {problem}")
            spec = self.spec
            if self.layout is None:
                spec = {**spec, "env": {**spec["env"], MARKER: self.marker}}
            self._child = spawn.fork(spec, (fds[-3], fds[-2], fds[-1]))
            self._note_child(self._child)
        except OSError as error:
            self.fail(
                StartError(
                    "spawn", f"cannot prepare the process: {error}", errno=error.errno, stage="prepare"
                )
            )
        finally:
            for fd in fds:
                os.close(fd)

    def _note_child(self, child: spawn.Child) -> None:
        stat = read_stat(child.pid)
        # it is an unreaped child of this process, so it still exists
        start = stat.start if stat else 0
        self.pidfd = syscalls.pidfd_open(child.pid)
        state = "launching" if self.spec.get("launcher") else "starting"
        self.record.update(state=state, pid=child.pid, start=start, boot=boot_id())
        self.records.save(self.key, self.record)
        self.loop.watch(child.error_fd, self._on_exec)
        child.release()

    def open_pumps(self) -> None:
        """Open the FIFOs for reading, and their logs. Raises: OSError."""
        logs = self.spec.get("logs") or {}
        bucket = Bucket(int(logs.get("rate_limit_bytes", 0)), time.monotonic())
        for stream in STREAMS:
            sink = open_log(logs, stream)
            path = os.path.join(self.records.path(self.key), stream)
            fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
            enlarge(fd)
            self.pumps.append(Pump(self.loop, fd, sink, bucket, f"{self.id} {stream}", self._on_stream_end))

    def _open_for_task(self, stream: str) -> int:
        path = os.path.join(self.records.path(self.key), stream)
        # read and write: so the task never gets SIGPIPE, and the pipe exists as long as the task
        return self._given_to_user(os.open(path, os.O_RDWR | os.O_CLOEXEC))

    def _open_attached(self, path: str, *, is_input: bool) -> int:
        mode = os.O_RDONLY if is_input else os.O_WRONLY
        if self.spec.get("tty"):
            mode = os.O_RDWR
        # the agent may have closed the other end meanwhile, and the supervisor must not wait for it
        fd = os.open(path, mode | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC)
        os.set_blocking(fd, True)
        return self._given_to_user(fd)

    def _given_to_user(self, fd: int) -> int:
        uid = max(self.spec.get("log_uid", -1), self.spec.get("uid", -1))
        if uid >= 0:
            # programs that open /dev/stdout again must own it
            os.fchown(fd, uid, -1)
        return fd

    def _on_exec(self) -> None:
        child = self._child
        if child is None:
            return
        self.loop.unwatch(child.error_fd)
        failure = child.result()
        self._child = None
        if failure is not None:
            stage, number = failure
            self.fail(
                StartError("spawn", os.strerror(number) if number else "failed", errno=number, stage=stage)
            )
        elif self.spec.get("launcher"):
            self.loop.watch(self.pidfd, self.on_launcher_exit)
            self._launch_timer = self.loop.later(self.spec["launcher"]["timeout_s"], self._launch_timeout)
        else:
            self.save("running")
            self.loop.watch(self.pidfd, self.on_exit)
            self.on_change(self, "started")

    # -- launcher

    def _launch_timeout(self) -> None:
        log(f"{self.id}: the launcher does not end; killing it")
        send_signal(self.pidfd, signal.SIGKILL)

    def on_launcher_exit(self) -> None:
        """Handle the end of the launcher: continue with the process that it has started."""
        if self._launch_timer is not None:
            self._launch_timer.cancel()
        code = self.reap()
        self._close_pidfd()
        pid = self._read_pid_file()
        stat = read_stat(pid) if pid else None
        launcher_failed = code is not None and code != 0
        if launcher_failed or stat is None:
            word = "an unknown status" if code is None else f"status {code}"
            self.fail(StartError("launch", f"the runtime exited with {word}", status=code))
            return
        fd = open_process(pid, stat.start)
        if fd is None:
            self.fail(StartError("launch", f"process {pid} that the runtime named is gone"))
            return
        self.pidfd = fd
        self.save("running", pid=pid, start=stat.start)
        self.loop.watch(self.pidfd, self.on_exit)
        self.on_change(self, "started")

    def _read_pid_file(self) -> int:
        try:
            with open(self.spec["launcher"]["pid_file"], encoding="ascii") as file:
                return int(file.read() or 0)
        except OSError, ValueError:
            return 0

    def reap(self) -> int | None:
        """Reap the process of the pidfd.

        Returns its exit code, negative for a signal; None: it is not a child of this process, or has not ended.
        """
        if self.pidfd < 0:
            return None
        try:
            result = os.waitid(syscalls.P_PIDFD, self.pidfd, os.WEXITED | os.WNOHANG)
        except ChildProcessError:
            return None
        if result is None:
            return None
        return result.si_status if result.si_code == os.CLD_EXITED else -result.si_status

    # -- end

    def on_exit(self) -> None:
        """Handle the end of the main process, whose pidfd became readable."""
        self.loop.unwatch(self.pidfd)
        try:
            result = os.waitid(syscalls.P_PIDFD, self.pidfd, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            self.save("lost")
            self.on_change(self, "lost")
            return
        if result is None:
            self.loop.later(0.01, self.on_exit)
            return
        self.finish(exit_of(result.si_code, result.si_status))

    def finish(self, status: dict[str, Any]) -> None:
        """Store the exit status, then kill the remaining processes."""
        if self.state in ("ending", "exited"):
            return
        if self.report_timer is not None:
            self.report_timer.cancel()
        if self.layout is not None:  # the task has a cgroup
            status["oom_kills"] = group.oom_kills(self.layout)
            if status["exit_code"] or status["signal"]:
                status["oom_killed"] = bool(status.get("oom_killed") or status["oom_kills"])
            status["memory_peak_bytes"] = group.memory_peak(self.layout)
        status["ended_mono_ns"] = time.monotonic_ns()
        self.save("ending", durable=True, exit=status)
        self.clear(self._on_clear)

    def clear(self, on_done: Callable[[], None]) -> None:
        """Kill all processes of the task, then call `on_done`."""
        self.loop.insist(Killer(self.loop, self.id, self.layout, self.held, self.marker, on_done).turn)

    def _on_clear(self) -> None:
        if self.pidfd >= 0:
            self.reap()
        self._close_pidfd()
        if self.layout is not None:
            group.remove(self.layout)
        self.save("exited")
        for pump in self.pumps:
            pump.turn()
        self.on_change(self, "exited")

    def kill(self) -> None:
        """Kill all processes; the exit is then handled as usual."""
        if self._killer is None and self.state in ("launching", "running"):
            self._killer = Killer(self.loop, self.id, self.layout, self.held, self.marker, self._on_killed)
            self.loop.insist(self._killer.turn)

    def _on_killed(self) -> None:
        self._killer = None

    def fail(self, error: StartError) -> None:
        """Handle a failed start: remove everything, then report the error."""
        log(f"{self.id}: start failed: {error}")
        self.error = error
        if self._child is not None and self._child.go_fd >= 0:
            os.close(self._child.go_fd)
            os.close(self._child.error_fd)
        self.clear(self._on_failed)

    def _on_failed(self) -> None:
        if self.pidfd >= 0:
            try:
                os.waitid(syscalls.P_PIDFD, self.pidfd, os.WEXITED)
            except ChildProcessError:
                pass  # it was reaped already
        self.dispose()
        self.on_change(self, "failed")

    def _on_stream_end(self) -> None:
        if self.is_drained:
            self.on_change(self, "drained")

    def _close_pidfd(self) -> None:
        if self.pidfd >= 0:
            self.loop.unwatch(self.pidfd)
            os.close(self.pidfd)
            self.pidfd = -1

    def dispose(self) -> None:
        """Remove everything that belongs to the task: pipes (emptied first), cgroups, record.

        A pump whose output cannot be written now stays open, for the supervisor's backlog.
        """
        for pump in self.pumps:
            if pump.drain():
                pump.close()
        # the pumps refer to this task, and a cycle would keep it in memory until a full collection
        self.pumps = [pump for pump in self.pumps if pump.is_open]
        self._cancel_save()
        self._close_pidfd()
        if self.layout is not None:
            group.remove(self.layout)
        self.records.remove(self.key)
