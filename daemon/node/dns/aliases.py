"""Resolves the `aliases` of groups, which only the allocations of the same job can use.

Theory: the address that a query comes from identifies the allocation, and so the job. A colocated job is entirely on
this node, so the answer needs no server: it has the allocations' own addresses, at which every port answers. For any
other job, the answer has the addresses of the group's first service.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from daemon.model.base import Wire
from daemon.node.dns.lookup import Lookup
from daemon.node.services.loopback import substituted

if TYPE_CHECKING:
    from daemon.node.runner.alloc_runner import AllocRunner


class JobAliases(Wire, frozen=True, kw_only=True):
    """The aliases of one job on this node."""

    namespace: str
    job_id: str
    #: the addresses of its allocations.
    clients: tuple[str, ...]
    is_colocated: bool = False
    #: alias -> addresses for a colocated job, otherwise names of services.
    names: dict[str, tuple[str, ...]] = {}


class Aliases:
    """A view of the node's allocations."""

    def __init__(self, runners: Callable[[], Iterable[AllocRunner]], lookup: Lookup) -> None:
        self._runners = runners
        self._lookup = lookup
        #: the aliases that the previous agent saved, which are used until the runners know their networks.
        self.inherited: tuple[JobAliases, ...] | None = None

    def of_jobs(self, client: str = "") -> tuple[JobAliases, ...]:
        """The aliases of the job with an allocation at the address `client`, or of all jobs if it is empty.

        Jobs without aliases are left out.
        """
        if self.inherited is not None:
            return tuple(each for each in self.inherited if not client or client in each.clients)
        jobs: dict[tuple[str, str], dict[str, AllocRunner]] = defaultdict(dict)
        for runner in self._runners():
            if (network := runner.placed.network) is not None and not runner.done.is_set():
                jobs[runner.placed.job.key][network.address] = runner
        found = (_of_job(own) for own in jobs.values() if not client or client in own)
        return tuple(each for each in found if each.names)

    async def find(self, client: str, name: str, substitutes: Mapping[str, str]) -> list[str] | None:
        """The addresses of a name for the allocation at the address `client`; None: its job has no such alias."""
        job = next((each for each in self.of_jobs(client) if name in each.names), None)
        if job is None:
            return None
        if job.is_colocated:
            return list(job.names[name])
        found = [
            instance
            for service in job.names[name]
            for instance in await self._lookup.instances(job.namespace, service) or ()
            if instance.job_id == job.job_id
        ]
        usable = [each for each in found if each.is_usable] or found
        return list({each.address for each in substituted(tuple(usable), substitutes)})


def _of_job(own: Mapping[str, AllocRunner]) -> JobAliases:
    """`own`: the job's allocations, by their addresses."""
    # during an update, the newest version knows the names that the others do not know yet
    job = max((runner.placed.job for runner in own.values()), key=lambda each: each.version)
    names: dict[str, tuple[str, ...]] = {}
    for group in job.task_groups:
        for alias in {alias for network in group.networks for alias in network.aliases}:
            if job.colocate:
                more = [
                    at
                    for at, each in own.items()
                    if each.placed.group.name == group.name and not each.is_leaving
                ]
            else:
                more = [service.name for service in group.all_services[:1]]
            names[alias] = (*names.get(alias, ()), *more)
    return JobAliases(
        namespace=job.namespace, job_id=job.id, clients=tuple(own), is_colocated=job.colocate, names=names
    )
