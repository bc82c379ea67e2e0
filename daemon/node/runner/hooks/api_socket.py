"""The task hook for the Task API: a socket in the task's secrets directory, on which the agent serves HTTP."""

import logging
import os
import socket
import stat
from collections.abc import Callable
from contextlib import ExitStack, suppress

from daemon.model.task_paths import API_SOCKET
from daemon.node.runner.hooks.base import Running, TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.folder import Folder, by_descriptor

log = logging.getLogger("encamp.node")


class ApiSocketHook(TaskHook):
    """A task that cannot get its socket runs without one: few tasks use it."""

    _close: Callable[[], None] | None = None

    async def prestart(self, start: Start) -> None:
        """Listen anew, because an earlier attempt may have removed the socket."""
        self._listen()

    async def poststart(self, running: Running) -> None:
        """Replace the socket of an earlier agent."""
        if self._close is None:
            self._listen()

    async def stop(self) -> None:
        if self._close is not None:
            self._close()
            self._close = None

    def _listen(self) -> None:
        context = self.context
        close_previous = self._close
        assert context.deps.serve_api is not None
        try:
            with Folder.at(context.layout.root) as root, root.reach((context.name, "secrets")) as secrets:
                self._close = context.deps.serve_api(listen_in(secrets))
        except OSError as error:
            log.warning("task %s has no secrets/%s: %s", context.name, API_SOCKET, error)
        else:
            if close_previous is not None:
                close_previous()


def listen_in(folder: Folder, name: str = API_SOCKET) -> socket.socket:
    """A listening socket that every user who can reach the folder may use. Raises: OSError."""
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=folder.fd)
    with ExitStack() as undo:
        listening = undo.enter_context(socket.socket(socket.AF_UNIX))
        # the real path is often too long for the address of a socket
        listening.bind(folder.path_of(name))
        with folder.handle(name) as handle:
            facts = os.fstat(handle)
            # the task may have replaced it already
            if stat.S_ISSOCK(facts.st_mode) and facts.st_nlink == 1:
                os.chmod(by_descriptor(handle), 0o666)  # noqa: S103  # path: the descriptor of our own socket
        listening.listen()
        listening.setblocking(False)
        undo.pop_all()
    return listening
