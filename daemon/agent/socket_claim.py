"""The agent's ipc socket, and the well-known path at which commands find it.

Theory: the socket belongs to the data_dir, so that several agents can run on one machine. Its path is inside the
data_dir. If that path is too long for a unix socket (107 bytes), the socket lies next to the well-known path, and its
name contains a hash of the data_dir. The first agent of a user also claims the well-known path with a symbolic link. If
the agent behind a link is gone, another agent takes the link over. Each agent also has an entry next to the well-known
path (daemon/rpc/local_agents.py).
"""

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from daemon.rpc import local_agents
from daemon.rpc.address import SOCKET_BYTES_MAX, SOCKET_NAME, default_socket


def socket_path(data_dir: Path, name: str = SOCKET_NAME) -> Path:
    """Path of a socket on which the agent of this data_dir listens."""
    path = data_dir / name
    if len(os.fsencode(path)) <= SOCKET_BYTES_MAX:
        return path
    digest = hashlib.sha256(os.fsencode(data_dir)).hexdigest()[:16]
    return Path(default_socket(os.environ)).parent / f"{path.stem}-{digest}.sock"


class WellKnownName:
    """A link from the well-known path to our socket, unless another agent has it, and our entry next to it."""

    def __init__(self, target: Path, link: Path | None = None) -> None:
        self._target = target
        self.path = link or Path(default_socket(os.environ))
        self._entry = Path(local_agents.entry(self.path, target))
        self.held = False

    def claim(self) -> bool:
        """Point the well-known path to our socket, unless a live agent has it. False also without permission."""
        try:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._entry.parent.mkdir(mode=0o700, exist_ok=True)
            for entry in self._entry.parent.iterdir():
                # an agent that was killed has left its entry, and every command would try it
                if not local_agents.answers(entry):
                    entry.unlink(missing_ok=True)
            self._point(self._entry)
            # after a crash the old link answers again, because we listen at its target
            is_foreign = self.path.is_symlink() and self.path.readlink() != self._target
            if is_foreign and local_agents.answers(self.path):
                return False
            self._point(self.path)
        except OSError:
            return False
        self.held = True
        return True

    def _point(self, link: Path) -> None:
        fresh = self.path.with_name(f".{os.getpid()}.link")
        fresh.unlink(missing_ok=True)
        fresh.symlink_to(self._target)
        fresh.replace(link)

    def release(self) -> None:
        """Remove our entry, and the well-known path if it still points to our socket."""
        with suppress(OSError):
            self._entry.unlink()
        if not self.held:
            return
        self.held = False
        with suppress(OSError):
            if self.path.readlink() == self._target:
                self.path.unlink()
