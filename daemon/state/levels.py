"""Levels: nothing is written that a server of the cluster cannot read. Pure."""

from daemon.model.base import Wire
from daemon.model.errors import Unavailable
from daemon.model.levels import LEVEL, Newer, newest
from daemon.state.commands.base import Command
from daemon.state.state import State


def check_level(state: State, what: Wire, name: str = "") -> None:
    """Raises Unavailable, naming the servers that must be upgraded first, when a command or request is too new."""
    if state.feature_level >= LEVEL:
        return
    needed = newest(what)
    if isinstance(what, Command) and what.since > needed.level:
        needed = Newer(what.since, "")
    if needed.level <= state.feature_level:
        return
    old = [server for server in state.servers() if server.feature_level < needed.level]
    named = ", ".join(f"{server.name or server.id} (version {server.version or 'unknown'})" for server in old)
    advice = f"finish the upgrade of server {named} first" if old else "all can read it soon; try again"
    used = f" with {needed.place}" if needed.place else ""
    raise Unavailable(
        f"{name or type(what).__name__}{used} was not written: not every server can read it yet; {advice}",
        retry_after_s=None if old else 1,
        feature_level=state.feature_level,
        needed=needed.level,
    )
