"""Starts one process exactly as specified: fork, set up, exec.

Theory: posix_spawn cannot join a cgroup or change the user or directory. A helper program would cost another exec, and
its process would need another identity. The supervisor has one thread and 11 MB, so a plain fork is safe, and takes
about 0.9 ms (posix_spawn: 0.7 ms). The child waits on the *go* pipe until its identity is on disk. If the supervisor
dies before that, the pipe closes, and the child ends without running anything. So no unknown process ever runs. The
*error* pipe closes by itself at exec; an earlier failure is reported through it as `STAGE ERRNO`.

Source: fork(2), execve(2), setsid(2), credentials(7).
"""

import fcntl
import os
import signal
import termios
from functools import cache
lazy from typing import Any

from plugins import openfiles, syscalls


@cache
def _changed_signals() -> list[int]:
    """The signals that this process handles or ignores. It sets them all before its first fork."""
    return [each for each in signal.valid_signals() if signal.getsignal(each) != signal.SIG_DFL]


class Files:
    """The limit of open files for tasks: the agent's original limit, from before the agent raised its own."""

    given = openfiles.GIVEN


class Child:
    """A forked process that waits for `release`. Owns one end of each of the two pipes."""

    __slots__ = ("error_fd", "go_fd", "pid")

    def __init__(self, pid: int, go_fd: int, error_fd: int) -> None:
        self.pid = pid
        self.go_fd = go_fd
        self.error_fd = error_fd

    def release(self) -> None:
        """Let the child continue."""
        try:
            os.write(self.go_fd, b"g")
        except BrokenPipeError:
            pass  # it has died already; waitpid returns its status
        os.close(self.go_fd)
        self.go_fd = -1

    def result(self) -> tuple[str, int] | None:
        """Return (stage, errno) of a failed start, or None. Call it when error_fd is readable."""
        text = os.read(self.error_fd, 100).decode()
        os.close(self.error_fd)
        self.error_fd = -1
        if not text:
            return None
        stage, _, number = text.partition(" ")
        return stage, int(number or 0)


def fork(spec: dict[str, Any], stdio: tuple[int, int, int], *, tied: bool = False) -> Child:
    """Fork a process for a specification; it waits for `Child.release`.

    `tied`: it gets SIGKILL when the supervisor ends. Raises: OSError when no process can be created.
    """
    go_read, go_write = os.pipe2(os.O_CLOEXEC)
    error_read, error_write = os.pipe2(os.O_CLOEXEC)
    # a signal between fork and exec must not run the supervisor's handlers in the child
    old_mask = signal.pthread_sigmask(signal.SIG_BLOCK, _changed_signals())
    try:
        pid = os.fork()
        if pid == 0:
            os.close(go_write)
            _child(spec, stdio, go_read, error_write, tied)
    except OSError:
        for fd in (go_write, error_read):
            os.close(fd)
        raise
    finally:
        # only the parent reaches this line
        signal.pthread_sigmask(signal.SIG_SETMASK, old_mask)
        os.close(go_read)
        os.close(error_write)
    return Child(pid, go_write, error_read)


def _child(spec: dict[str, Any], stdio: tuple[int, int, int], go: int, error: int, tied: bool) -> None:
    stage = "go"
    try:
        if os.read(go, 1) != b"g":
            os._exit(127)
        for stage, step in _steps(spec, stdio, tied):  # noqa: B007 - named in the handler
            step()
    except OSError as failure:
        os.write(error, f"{stage} {failure.errno or 0}".encode())
    except BaseException:
        os.write(error, f"{stage} 0".encode())
    os._exit(127)


def _steps(spec: dict[str, Any], stdio: tuple[int, int, int], tied: bool) -> list[tuple[str, Any]]:
    """Return the steps of the child in order: (name of the stage for error messages, action)."""
    return [
        ("session", os.setsid),
        ("stdio", lambda: _take_stdio(stdio, bool(spec.get("tty")))),
        ("cgroup", lambda: _join(spec.get("join") or [])),
        ("oom_score_adj", lambda: _set_oom_score(spec.get("oom_score_adj"))),
        ("network", lambda: _enter(spec.get("network") or "")),
        ("limits", lambda: openfiles.give(Files.given)),
        ("user", lambda: _become(spec)),
        ("work_dir", lambda: os.chdir(spec.get("cwd") or "/")),
        ("tie", syscalls.die_with_parent if tied else lambda: None),
        ("signals", _reset_signals),
        ("exec", lambda: os.execve(spec["argv"][0], spec["argv"], spec["env"])),  # noqa: S606
    ]


def _take_stdio(stdio: tuple[int, int, int], tty: bool) -> None:
    # first move the descriptors away from 0, 1 and 2, then into place
    high = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 10) for fd in stdio]
    for target, fd in enumerate(high):
        os.dup2(fd, target, inheritable=True)
    if tty:
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    os.umask(0o022)


def _join(groups: list[str]) -> None:
    for path in groups:
        fd = os.open(path + "/cgroup.procs", os.O_WRONLY | os.O_CLOEXEC)
        os.write(fd, b"0")
        os.close(fd)


def _enter(namespace: str) -> None:
    if namespace:
        fd = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
        os.setns(fd, os.CLONE_NEWNET)
        os.close(fd)


def _set_oom_score(score: int | None) -> None:
    """Set the OOM score adjustment. None: reset a negative one, inherited from the agent's service, to 0."""
    path = "/proc/self/oom_score_adj"
    if score is None:
        with open(path, "rb", buffering=0) as file:
            if int(file.read()) >= 0:
                return  # lowering a score may need privileges
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    os.write(fd, str(score or 0).encode())
    os.close(fd)


def _become(spec: dict[str, Any]) -> None:
    uid, gid = spec.get("uid", -1), spec.get("gid", -1)
    if gid >= 0:
        os.setgroups(spec.get("groups") or [gid])
        os.setresgid(gid, gid, gid)
    if uid >= 0:
        os.setresuid(uid, uid, uid)


def _reset_signals() -> None:
    for number in _changed_signals():
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
