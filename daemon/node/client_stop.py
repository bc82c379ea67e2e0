"""Ends allocations whose group has stop_on_client_after, when the node has had no contact with a server for that long.

Theory: the servers replace such an allocation only after the time by which the node must have ended it, so that two
never run at once. The node measures the time by its own clock, from the last heartbeat that a server accepted. It
stores the time of that heartbeat, because the agent or the machine may be restarted while it is cut off: what had to
end meanwhile does not start again. After a reboot only the time of day says how long that was. If it has gone back,
nobody knows, and the time counts as up.
"""

import asyncio
import logging
import math
import sqlite3
from collections.abc import Callable, Iterable

from daemon.model.base import NS_PER_S
from daemon.model.errors import Unavailable
from daemon.model.job import TaskGroup
from daemon.node.machine import Machine
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.store import Contact

log = logging.getLogger("encamp.node")

_TICK_S = 0.5
#: the stored time is renewed when it is so much too old.
_RENEW_NS = 2 * NS_PER_S
REASON = "This node was disconnected from the servers for longer than stop_on_client_after allows"


def must_stop(group: TaskGroup | None, silent_s: float) -> bool:
    """True when the group's allocations must end after this many seconds without a server."""
    disconnect = group.disconnect if group is not None else None
    if disconnect is None or disconnect.stop_on_client_after_ns is None:
        return False
    return silent_s >= disconnect.stop_on_client_after_ns / 1e9


def passed_s(before: Contact, now: Contact, *, rebooted: bool) -> float:
    """Seconds between two moments."""
    passed_ns = now.wall_ns - before.wall_ns if rebooted else now.node_ns - before.node_ns
    return passed_ns / NS_PER_S if passed_ns >= 0 else math.inf


class ClientStop:
    """Call `begin` before the allocations go on. One loop, `run`, owned by the node agent."""

    def __init__(
        self,
        runners: Callable[[], Iterable[AllocRunner]],
        silent_s: Callable[[], float],
        *,
        heard: asyncio.Event,
        machine: Machine,
    ) -> None:
        """`silent_s`: how long no server has accepted a heartbeat of this agent. `heard`: set after the first one."""
        self._runners = runners
        self._silent_s = silent_s
        self._heard = heard
        self._machine = machine
        self._stopped: set[str] = set()
        #: how long no server had been heard when this agent started.
        self._before_s = 0.0
        #: the last contact that is stored, by the node's clock.
        self._stored_ns = 0

    async def begin(self) -> None:
        """End what had to end while no agent was running."""
        before = await self._machine.store.load_contact()
        if before is not None:
            self._before_s = passed_s(before, self._contact(0.0), rebooted=self._machine.rebooted)
        self.look()

    async def run(self) -> None:
        """Check for ever, at regular intervals."""
        while True:
            await asyncio.sleep(_TICK_S)
            self.look()
            await self._remember()

    def look(self) -> None:
        """Check once: end the allocations whose time is up."""
        silent_s = self._silent_s() + (0.0 if self._heard.is_set() else self._before_s)
        for runner in list(self._runners()):
            if (
                runner.alloc_id in self._stopped
                or runner.done.is_set()
                or not must_stop(_group(runner), silent_s)
            ):
                continue
            self._stopped.add(runner.alloc_id)
            runner.stop(REASON, force=True)
        self._stopped &= {runner.alloc_id for runner in self._runners()}

    async def _remember(self) -> None:
        """Store when a server was last heard, if an allocation here depends on it."""
        contact = self._contact(self._silent_s())
        is_needed = any(must_stop(_group(runner), math.inf) for runner in self._runners())
        if not is_needed or not self._heard.is_set() or contact.node_ns < self._stored_ns + _RENEW_NS:
            return
        try:
            await self._machine.store.put_contact(contact)
            self._stored_ns = contact.node_ns
        except (sqlite3.Error, Unavailable) as error:
            log.warning("the time of the last contact with a server was not stored: %s", error)

    def _contact(self, ago_s: float) -> Contact:
        clock, ago_ns = self._machine.clock, int(ago_s * NS_PER_S)
        return Contact(node_ns=clock.now_ns() - ago_ns, wall_ns=clock.wall_ns() - ago_ns)


def _group(runner: AllocRunner) -> TaskGroup | None:
    return runner.placed.job.group(runner.placed.alloc.task_group)
