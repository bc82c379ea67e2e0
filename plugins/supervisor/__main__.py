"""`python -m plugins.supervisor --dir DIR`: starts the supervisor of one data directory.

Theory: a lock on DIR/supervisor.lock ensures that there is only one. An open file holds the lock, so the lock ends with
the process. The socket is bound through the file descriptor of its directory, because the path of a socket may have at
most 107 bytes. To upgrade in place, the supervisor executes the same command line again. Pid, children, lock, listening
socket and cgroups stay the same. One environment variable contains the numbers of the kept file descriptors; everything
else is read from the records again. The read ends of the FIFOs also stay open, so that no output is lost even if the
agent is absent. The process that was started first is the witness (see `witness`), which is the supervisor's parent.
"""

import fcntl
import gc
import os
import socket
import sys

from plugins.openfiles import GIVEN, raise_own
from plugins.supervisor import protocol
from plugins.supervisor.former import end_former
from plugins.supervisor.loop import log
from plugins.supervisor.server import Supervisor
from plugins.supervisor.witness import fork_below_witness
from plugins.syscalls import become_subreaper

_INHERIT = "ENCAMP_SUPERVISOR_INHERIT"
#: exit status when another supervisor already uses the directory.
LOCKED_STATUS = 75


def _take_lock(base: str) -> int | None:
    fd = os.open(os.path.join(base, protocol.LOCK_NAME), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        return None
    try:
        os.ftruncate(fd, os.pwrite(fd, f"{os.getpid()}\n".encode(), 0))
    except OSError:
        pass  # the disk is full, and the pid is only for messages
    return fd


def _listen(base: str) -> socket.socket:
    directory = os.open(base, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    path = f"/proc/self/fd/{directory}/{protocol.SOCKET_NAME}"
    try:
        os.unlink(path)
    except FileNotFoundError:
        pass
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    old = os.umask(0o177)
    try:
        sock.bind(path)
    finally:
        os.umask(old)
        os.close(directory)
    sock.listen(64)
    return sock


def _close_strays(keep: set[int]) -> None:
    """Close file descriptors inherited from the agent: the supervisor and its tasks must not keep them for years."""
    for name in os.listdir("/proc/self/fd"):
        fd = int(name)
        if fd > 2 and fd not in keep:
            try:
                os.close(fd)
            except OSError:
                pass  # the descriptor of this directory listing itself


def main(argv: list[str]) -> int:
    """Run until the supervisor ends. Returns the exit status."""
    if len(argv) != 3 or argv[1] != "--dir":
        sys.stderr.write("usage: python -m plugins.supervisor --dir DIR\n")
        return 64
    base = os.path.abspath(argv[2])
    inherited = os.environ.pop(_INHERIT, "")
    kept: list[int] = []
    _close_strays({int(word) for word in inherited.split(",") if word})
    if inherited:
        lock, listening, *kept = (int(word) for word in inherited.split(","))
        for fd in (lock, listening, *kept):
            os.set_inheritable(fd, False)
        listener = socket.socket(fileno=listening)
    else:
        os.makedirs(base, mode=0o700, exist_ok=True)
        # a collection would write to all objects, and so copy the pages that both processes share
        gc.freeze()
        fork_below_witness(base)
        taken = _take_lock(base)
        if taken is None:
            return LOCKED_STATUS
        lock = taken
        end_former(base)
        listener = _listen(base)
    # so that the working directory does not keep a file system or directory in use
    os.chdir("/")
    become_subreaper()
    # each task needs several file descriptors
    _, hard_limit = GIVEN
    raise_own(hard_limit)

    def upgrade() -> None:
        keep = [lock, listener.fileno()]
        keep += [pump.fd for task in supervisor.tasks.values() for pump in task.pumps if pump.is_open]
        for fd in keep:
            os.set_inheritable(fd, True)
        env = {**os.environ, _INHERIT: ",".join(map(str, keep))}
        log("replacing the program in place")
        supervisor.drop_clients()
        try:
            os.execve(sys.executable, sys.orig_argv, env)  # noqa: S606
        except OSError as error:
            log(f"cannot run {sys.executable}: {error}")
            for fd in keep:
                os.set_inheritable(fd, False)

    supervisor = Supervisor(base, listener, upgrade)
    gc.collect()
    gc.freeze()
    log(f"started for {base}")

    def release_kept() -> None:
        for fd in kept:
            os.close(fd)

    # the supervisor has opened the FIFOs of all records again before the loop runs this
    supervisor.loop.later(0, release_kept)
    supervisor.run()
    log("ended")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv))
