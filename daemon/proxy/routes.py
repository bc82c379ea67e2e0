"""What all connections share: certificates, intentions, and the order in which instances are tried."""

import asyncio
import random
import time
from typing import Any

from daemon.model.networking.intention import Intention, IntentionKey, decide, parts
from daemon.proxy.table import Endpoint, Table
from daemon.proxy.tls import Contexts

#: the most instances that one connection tries.
TRIES = 5
#: for this long after it has failed, an instance is tried last.
_AVOID_S = 10.0


class Routes:
    """The current table, in the form that connections use."""

    def __init__(self) -> None:
        self._table = Table()
        self.contexts = Contexts(self._table)
        self._intentions: dict[IntentionKey, Intention] = {}
        #: instance -> until when it is tried last.
        self._avoided: dict[Endpoint, float] = {}
        #: service -> the number of its connections, for round robin.
        self._turns: dict[str, int] = {}
        #: the task of each open connection -> its service and instance.
        self._open: dict[asyncio.Task[Any], tuple[str, Endpoint]] = {}
        self._dismissed: set[tuple[str, Endpoint]] = set()

    def update(self, table: Table) -> None:
        """Use this table for new connections, and reset those to dismissed instances."""
        self._dismissed = {(name, each) for name, absent in table.absent.items() for each in absent.dismissed}
        if self._dismissed:
            for task, target in self._open.items():
                if target in self._dismissed:
                    task.cancel()
        self._table = table
        self.contexts.update(table)
        self._intentions = {each.key: each for some in table.intentions.values() for each in some}
        # nodes must not all begin with the same instance
        self._turns = {name: self._turns.get(name) or random.randrange(1 << 16) for name in table.instances}
        self._avoided = {
            each: until_s for each, until_s in self._avoided.items() if until_s > time.monotonic()
        }

    def allows(self, source: str, destination: str) -> bool:
        """Whether the intentions allow a connection. Raises: OSError while they are unknown."""
        if parts(destination)[0] not in self._table.intentions:
            raise OSError(f"this node does not know the intentions of {destination} yet")
        return decide(self._intentions.get, source, destination)[0]

    def candidates(self, service: str, datacenter: str = "") -> list[Endpoint]:
        """The instances that the next connection tries, in order."""
        found = list(self._table.instances.get(service, ()))
        if datacenter:
            found = [each for each in found if each.datacenter == datacenter]
        if not found:
            return []
        self._turns[service] += 1
        first = self._turns[service] % len(found)
        found = found[first:] + found[:first]
        if self._avoided:
            now_s = time.monotonic()
            found.sort(key=lambda each: self._avoided.get(each, 0) > now_s)
        return found[:TRIES]

    def failed(self, instance: Endpoint) -> None:
        """Note that an instance did not accept a connection."""
        self._avoided[instance] = time.monotonic() + _AVOID_S

    def connected(self, service: str, instance: Endpoint) -> None:
        """Note where the current task's connection leads."""
        task = asyncio.current_task()
        assert task is not None
        self._open[task] = service, instance
        task.add_done_callback(self._open.pop)
        if (service, instance) in self._dismissed:
            task.cancel()
