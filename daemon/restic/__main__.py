"""Starts restic with a low priority, so that it ends with the agent: `FOLDER PROGRAM ARGUMENTS...`.

restic opens files by their paths. While it works in FOLDER, a task could replace a directory by a link, and so get the
node's files into its backup, or its own onto the node. So restic sees FOLDER through a mount that follows no links.
Source: mount(2), MS_NOSYMFOLLOW (Linux 5.10).
"""

import os
import signal
import sys
from contextlib import suppress

from plugins import mounts, syscalls


def main(folder: str, *command: str) -> None:
    # SIGINT lets restic remove its lock, but a backup must not go on when the next agent starts the paused tasks
    syscalls.die_with_parent(signal.SIGKILL if folder else signal.SIGINT)
    if int(os.environ.get("ENCAMP_PARENT", os.getppid())) != os.getppid():
        sys.exit("the agent has exited")
    os.nice(10)
    # the agent is protected from the OOM killer, which would rather end tasks than a large prune
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("500")
    if folder:
        # without the right to mount, the agent isolates no task from its files either
        with suppress(PermissionError):
            mounts.hide_links(folder)
        os.chdir(os.path.dirname(folder))
    os.execv(command[0], command)  # noqa: S606


if __name__ == "__main__":
    main(*sys.argv[1:])
