"""Adoption: what a new supervisor does with the tasks of its predecessor, which was killed or has upgraded itself.

Theory: the records list the tasks. Each record is compared with the kernel by (boot, pid, start time). A task that is
alive is watched again through a pidfd. A dead one becomes `lost`, until the witness or the agent that reaped it reports
its exit status, or until it is clear that neither will. In the state `starting`, the process had not been released: it
ended by itself when the pipe from the old supervisor closed.
"""

import time

from plugins.supervisor.kernel import boot_id, open_process, read_stat
from plugins.supervisor.loop import log
from plugins.supervisor.task import REPORT_S, Task, exit_of, unknown_exit

#: seconds to wait for the record of a witness, which writes it before it reaps the process.
_NOTE_S = 1.0
_LOOK_S = 0.05


def adopt(task: Task) -> None:
    """Continue to supervise a task from its record."""
    pid, start = task.main
    if task.state == "starting" and not pid:
        # no process was created yet; the client will repeat its request
        task.dispose()
        task.on_change(task, "abandoned")
        return
    try:
        task.records.make_fifos(task.key)
        task.open_pumps()
    except OSError as error:
        log(f"{task.id}: cannot resume collecting its output: {error}")
    # a new reader gets no event for a pipe whose writers have all ended, so read it now
    for pump in list(task.pumps):
        pump.turn()
    if task.state == "exited":
        return
    stat = read_stat(pid) if pid else None
    # the current parent is the process that will reap it
    task.record["parent"] = stat.ppid if stat is not None and stat.start == start else 0
    may_be_alive = bool(pid) and task.record.get("boot") == boot_id()
    fd = open_process(pid, start) if may_be_alive else None
    if task.state == "ending":
        _resume_ending(task, fd)
    elif fd is not None:
        task.pidfd = fd
        # if it has ended already, the descriptor is readable at once, and the callback handles that
        task.loop.watch(fd, task.on_launcher_exit if task.state == "launching" else task.on_exit)
        if task.state == "starting":
            task.save("running")
    elif task.state == "launching":
        task.on_launcher_exit()
    else:
        task.save("lost")


def _resume_ending(task: Task, fd: int | None) -> None:
    """Continue to kill the remaining processes of a task whose exit status is stored already."""
    if fd is not None:
        task.pidfd = fd
    status = task.record["exit"]
    task.record["state"] = "running"  # `finish` does nothing in the state `ending`
    task.finish(status)


def report(task: Task, pid: int, start: int, code: int, status: int) -> bool:
    """Handle an agent's report that it has reaped the main process, with the exit status.

    False: the report is not about the task's current main process.
    """
    if task.main != (pid, start) or task.state not in ("running", "lost", "starting"):
        return False
    task.finish(exit_of(code, status))
    return True


def settle_lost(task: Task, client_pids: set[int]) -> int:
    """Wait until the witness, or the client that is the parent of a lost task, reports how the task ended.

    After a time limit, its exit status counts as unknown. Returns the pid of the client that must reap it now; 0: none.
    """
    if task.state != "lost" or task.report_timer is not None:
        return 0
    pid, start = task.main
    stat = read_stat(pid)
    if stat is not None and stat.start != start:
        stat = None  # another process has its pid by now
    parent: int = stat.ppid if stat is not None else task.record.get("parent", 0)
    reaper_pid = parent if parent in client_pids else 0
    # If the process and its recorded parent are both gone, a client may have inherited and reaped it already.
    # That client reports the status without being asked.
    client_may_have_reaped = bool(client_pids) and stat is None and parent > 0 and read_stat(parent) is None
    wait_s = REPORT_S if reaper_pid or client_may_have_reaped else _NOTE_S
    _await_end(task, time.monotonic() + wait_s)
    return reaper_pid


def _await_end(task: Task, until_s: float) -> None:
    """Poll for the exit status that the witness stores. After `until_s`, finish the task with an unknown status."""
    end = task.records.end_of(task.key, *task.main)
    if end is not None:
        task.finish(exit_of(*end))
    elif time.monotonic() >= until_s:
        task.finish(unknown_exit())
    else:
        task.report_timer = task.loop.later(_LOOK_S, lambda: _await_end(task, until_s))
