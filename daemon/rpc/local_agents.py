"""Lists the agents that one user runs on this machine.

Theory: the well-known path of the ipc socket leads to one agent only. A command without an address asks that agent, in
whichever network namespace the command runs. So each agent also has an entry in a directory next to that path: a
symbolic link to its socket. With these entries a command can tell the user that there are other agents. Entries of
agents that have ended are skipped. Every command imports this file, so rarely needed modules are imported inside the
functions that use them.
"""

import _socket  # `socket` is a thin layer over it that takes several times as long to import
import os
from contextlib import closing
lazy import hashlib

PathText = str | os.PathLike[str]


def entry(name: PathText, target: PathText) -> str:
    """The path of the entry for the agent that listens at `target`. `name` is the well-known path."""
    return os.path.join(_entries(name), hashlib.sha256(os.fsencode(target)).hexdigest()[:16])


def live_sockets(name: PathText, besides: str | None = None) -> list[str]:
    """The sockets of all agents that accept connections, except `besides`."""
    directory = _entries(name)
    try:
        links = [os.path.join(directory, link) for link in sorted(os.listdir(directory))]
    except OSError:
        return []
    return sorted({path for link in links if (path := os.path.realpath(link)) != besides and answers(link)})


def others(asked: PathText) -> tuple[str, ...]:
    """Addresses of the user's other agents, when a command asks the one at the well-known path `asked`."""
    return tuple(f"ipc://{path}" for path in live_sockets(asked, besides=os.path.realpath(asked)))


def answers(path: PathText) -> bool:
    """True when a process accepts connections at this path."""
    with closing(_socket.socket(_socket.AF_UNIX)) as probe:
        probe.settimeout(0.5)
        try:
            probe.connect(os.fspath(path))
        except OSError:
            return False
    return True


def _entries(name: PathText) -> str:
    return os.path.join(os.path.dirname(name), "agents")
