"""The controller of variable locks: releases those whose holder has stopped renewing.

Theory: the state says who holds a lock. Only the leader knows when the holder renewed it last, so that renewals cost no
log entry. A new leader gives every holder a full time from its own start. A lock ends after twice its ttl and its
delay: by then its holder has noticed that it lost the servers, and has stopped its work.
"""

import logging
from collections.abc import Sequence
from typing import NamedTuple

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, NotFound
from daemon.model.security.variable import SealedVariable, VariableLock
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_keys
from daemon.state.commands.variables import VariableRelease

log = logging.getLogger("encamp.variables")

Key = tuple[str, str]
_RETRY_S = 5.0


class _Lease(NamedTuple):
    lock_id: str
    end_s: float
    #: its release was proposed, and may take effect at any moment.
    is_expired: bool = False


class Locks(Controller):
    """Releases locks that have expired."""

    work = "locks"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        #: by variable.
        self._ends: dict[Key, _Lease] = {}

    def reset(self) -> None:
        """Give every holder a full time."""
        self._ends.clear()
        for variable in self._context.state.variables.below(""):
            self._follow(variable.key, variable)

    def subscriptions(self) -> list[Subscription]:
        return [on_keys(self._context.state.table("variables"), self._observe_variables)]

    def _observe_variables(self, keys: Sequence[Key]) -> None:
        """Follow locks that were acquired and released."""
        for key in keys:
            self._follow(key, self._context.state.variables.get(*key))

    def _follow(self, key: Key, variable: SealedVariable | None) -> None:
        if variable is None or variable.lock is None:
            self._ends.pop(key, None)
        elif key not in self._ends or self._ends[key].lock_id != variable.lock.id:
            self._start(key, variable.lock)

    def _start(self, key: Key, lock: VariableLock) -> None:
        lasts_s = (2 * lock.ttl_ns + lock.lock_delay_ns) / NS_PER_S
        self._ends[key] = _Lease(lock.id, self._context.clock.mono_s() + lasts_s)
        self.wake()

    def renew(self, namespace: str, path: str, lock_id: str) -> None:
        """Give the holder of a lock a full time from now on. Raises: NotFound, Conflict."""
        variable = self._context.state.variables.get(namespace, path)
        if variable is None or variable.lock is None:
            raise NotFound(f"the variable {path!r} is not locked any more")
        if variable.lock.id != lock_id:
            raise Conflict(f"the variable {path!r} is locked by somebody else now")
        lease = self._ends.get(variable.key)
        if lease is not None and lease.is_expired:
            raise NotFound(f"the lock on the variable {path!r} has expired")
        self._start(variable.key, variable.lock)

    async def reconcile(self) -> float | None:
        """Release the locks that have expired."""
        mono_s = self._context.clock.mono_s
        for key in list(self._ends):
            # it may have been renewed or released during the release of another lock
            lease = self._ends.get(key)
            if lease is not None and lease.end_s <= mono_s():
                self._ends[key] = _Lease(lease.lock_id, mono_s() + _RETRY_S, is_expired=True)
                await self._release(key, lease.lock_id)
        return min((lease.end_s - mono_s() for lease in self._ends.values()), default=None)

    async def _release(self, key: Key, lock_id: str) -> None:
        namespace, path = key
        command = VariableRelease(
            time_ns=self._context.clock.now_ns(),
            namespace=namespace,
            path=path,
            lock_id=lock_id,
            expired=True,
        )
        try:
            await self._context.propose(command)
        except NotFound:
            # its holder has released it meanwhile, and another may have taken it
            self._follow(key, self._context.state.variables.get(*key))
        except EncampError as error:
            log.warning("the lock on variable %s/%s is released later: %s", namespace, path, error)
        else:
            log.info("the lock on variable %s/%s has expired: its holder did not renew it", namespace, path)
