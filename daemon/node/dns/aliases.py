"""Resolves the `aliases` of groups, which only the allocations of the same job can use.

Theory: the address that a query comes from identifies the allocation, and so the job. A colocated job is entirely on
this node, so the answer needs no server: it has the allocations' own addresses, at which every port answers. For any
other job, the answer has the addresses of the group's first service.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from daemon.node.dns.lookup import Lookup
from daemon.node.services.loopback import substituted

if TYPE_CHECKING:
    from daemon.node.runner.alloc_runner import AllocRunner


class Aliases:
    """A view of the node's allocations."""

    def __init__(self, runners: Callable[[], Iterable[AllocRunner]], lookup: Lookup) -> None:
        self._runners = runners
        self._lookup = lookup

    async def find(self, client: str, name: str, substitutes: Mapping[str, str]) -> list[str] | None:
        """The addresses of a name for the allocation at the address `client`; None: its job has no such alias."""
        living = [
            (runner, network.address)
            for runner in self._runners()
            if (network := runner.placed.network) is not None and not runner.done.is_set()
        ]
        job = next((runner.placed.job for runner, address in living if address == client), None)
        if job is None:
            return None
        # during an update, the newest version knows the names that the others do not know yet
        own = [(runner, address) for runner, address in living if runner.placed.job.key == job.key]
        job = max((runner.placed.job for runner, _ in own), key=lambda each: each.version)
        groups = [group for group in job.task_groups if any(name in each.aliases for each in group.networks)]
        if not groups:
            return None
        if job.colocate:
            names = {group.name for group in groups}
            return [
                address
                for runner, address in own
                if runner.placed.group.name in names and not runner.is_leaving
            ]
        found = [
            instance
            for group in groups
            for service in group.all_services[:1]
            for instance in await self._lookup.instances(job.namespace, service.name) or ()
            if instance.job_id == job.id
        ]
        usable = [each for each in found if each.is_usable] or found
        return list({each.address for each in substituted(tuple(usable), substitutes)})
