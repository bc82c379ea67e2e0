"""Witness: the supervisor's parent, which records how tasks end when the supervisor has died.

Theory: the kernel reports an exit status only to the parent. When a supervisor dies, its tasks become children of the
nearest ancestor that accepts orphans, which is the witness. It has no sockets and no state, and only waits; so it
outlives both the supervisor and the agent. It ends when it has no descendants left. Each supervisor has its own
witness.
"""

import os
import signal

from plugins.supervisor.kernel import read_stat
from plugins.supervisor.records import Records
from plugins.syscalls import become_subreaper


def fork_below_witness(base: str) -> None:
    """Return in a child of this process, which has its own session; this process itself becomes the witness.

    Call it before the lock and the socket exist, because the witness must not have them open.
    """
    become_subreaper()
    child = os.fork()
    if child == 0:
        os.setsid()
        return
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    os.chdir("/")
    os.open(base, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)  # for `former`, which checks our open files
    os._exit(_watch(Records(base), child))


def _watch(records: Records, supervisor: int) -> int:
    """Reap processes until no child is left. Returns the supervisor's exit status."""
    status = 0
    while True:
        try:
            # read the status first, and reap later: when the process has disappeared, its record must exist
            result = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
        except ChildProcessError:
            return status
        if result is None:
            continue
        if result.si_pid == supervisor:
            status = result.si_status if result.si_code == os.CLD_EXITED else 128 + result.si_status
        else:
            _note(records, result)
        os.waitpid(result.si_pid, 0)


def _note(records: Records, result: os.waitid_result) -> None:
    stat = read_stat(result.si_pid)
    if stat is None or stat.session != stat.pid:
        return  # a child process of a task, not its main process, which has a session of its own
    for record in records.load_all():
        if (record.get("pid"), record.get("start")) == (stat.pid, stat.start):
            try:
                records.save_end(record["key"], stat.pid, stat.start, result.si_code, result.si_status)
            except OSError:
                pass  # the disk is full: this status stays unknown, but the next one may be written
