"""Resolves the `aliases` of groups, which only the allocations of the same job or segment can use.

Theory: the address that a query comes from identifies the allocation, and so the job. A colocated job is entirely on
this node, so the answer needs no server: it has the allocations' own addresses, at which every port answers. For any
other job, the answer has the addresses of the group's first service. A member of segments resolves the groups
that share one with it. Its own job's names come first, so another job cannot take them over. A run counts as a
member of its parent, to which no name leads.

Not here: which addresses an alias has in the private network (daemon/node/network/private/aliases.py).
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.node.dns.lookup import Lookup
from daemon.node.network.etc import forwarders
from daemon.node.services.loopback import substituted
lazy from daemon.model.job import Job, TaskGroup
lazy from daemon.model.resources import Segment
lazy from daemon.node.runner.alloc_runner import AllocRunner
lazy from daemon.node.runner.taskconfig import Placed

#: the addresses of each alias that an allocation resolves in the private network.
PrivateAliases = Callable[["Placed"], dict[str, tuple[str, ...]]]


class JobAliases(Wire, frozen=True, kw_only=True):
    """The aliases of one job on this node."""

    namespace: str
    job_id: str
    #: the addresses of its allocations.
    clients: tuple[str, ...]
    is_colocated: bool = False
    #: alias -> addresses for a colocated job, otherwise names of services.
    names: dict[str, tuple[str, ...]] = {}
    #: the clients cannot reach other machines, so their queries must not either.
    is_internal: bool = False
    #: they belong to the copy of a rehearsal, which resolves no other names.
    is_sealed: bool = False
    #: for one client with name servers of its own: those, and the path of the namespace from which they are asked.
    servers: tuple[str, ...] = ()
    network: str = ""


class Aliases:
    """A view of the node's allocations."""

    def __init__(
        self,
        runners: Callable[[], Iterable[AllocRunner]],
        lookup: Lookup,
        private: PrivateAliases = lambda _: {},
    ) -> None:
        self._runners = runners
        self._private = private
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
        found: list[JobAliases] = []
        for runner in self._runners():
            if (network := runner.placed.network) is not None and not runner.done.is_set():
                job, address = runner.placed.job, network.bridge_address or network.address
                if client in ("", address):
                    found += self._in_private_network(address, runner.placed)
                if not network.bridge_address:
                    jobs[job.namespace, job.owner_id][address] = runner
        for own in (each for each in jobs.values() if not client or client in each):
            found.append(_of_job(own))
            asking = (at for at in own if client in ("", at) and _segments(own[at].placed.group))
            found += [_of_member(at, own, jobs.values()) for at in asking]
            found += [_with_servers(at, own[at].placed) for at in own if client in ("", at)]
        return tuple(
            each
            for each in found
            if (each.names or each.is_internal or each.servers) and client in ("", *each.clients)
        )

    def is_sealed(self, client: str) -> bool:
        """Whether the address is that of a rehearsal's copy. Far cheaper than `of_jobs`."""
        if self.inherited is not None:
            return any(job.is_sealed and client in job.clients for job in self.inherited)
        copies = (
            runner for runner in self._runners() if runner.placed.job.rehearsal and not runner.done.is_set()
        )
        return any(runner.placed.network and runner.placed.network.address == client for runner in copies)

    def _in_private_network(self, client: str, placed: Placed) -> list[JobAliases]:
        """A guest has these names before those of the bridge."""
        job = placed.job
        aliases = JobAliases(
            namespace=job.namespace,
            job_id=job.owner_id,
            clients=(client,),
            is_colocated=True,
            names=self._private(placed),
        )
        if not placed.group.uses_private_network:
            return [aliases]
        return [
            replace(aliases, is_internal=placed.group.networks[0].is_internal),
            _with_servers(client, placed),
        ]

    async def find(
        self, known: Sequence[JobAliases], name: str, substitutes: Mapping[str, str]
    ) -> list[str] | None:
        """The addresses of a name for a client that has these aliases; None: it is none of them."""
        job = next((each for each in known if name in each.names), None)
        if job is None:
            is_cut_off = any(each.is_internal for each in known) and not any(each.servers for each in known)
            return [] if is_cut_off else None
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


def alias_at(known: Sequence[JobAliases], address: str) -> str:
    """The name for a reverse lookup: the shortest one that leads this client to the address; "": none does."""
    addresses_by_name: dict[str, tuple[str, ...]] = {}
    for job in reversed(known):
        addresses_by_name |= job.names
    names = sorted(name for name, addresses in addresses_by_name.items() if address in addresses)
    return min(names, key=len, default="")


def _with_servers(client: str, placed: Placed) -> JobAliases:
    assert placed.network is not None
    return JobAliases(
        namespace=placed.job.namespace,
        job_id=placed.job.id,
        clients=(client,),
        servers=forwarders(placed.job, placed.group.networks[0], placed.network.name_server),
        network=placed.network.namespace,
    )


def _of_job(own: Mapping[str, AllocRunner]) -> JobAliases:
    """`own`: the job's allocations, by their addresses."""
    job = _newest(own)
    names: dict[str, tuple[str, ...]] = dict(job.run.aliases) if job.run else {}
    for group in job.task_groups:
        for alias in {alias for network in group.networks for alias in network.aliases}:
            if job.colocate:
                more = [
                    at
                    for at, each in own.items()
                    if each.placed.group.name == group.name and _is_listed(each, own)
                ]
            else:
                more = [service.name for service in group.all_services[:1]]
            names[alias] = (*names.get(alias, ()), *more)
    failing = {address for address, runner in own.items() if runner.is_failing}
    names = {alias: _working(targets, failing) for alias, targets in names.items()}
    clients = tuple(at for at, each in own.items() if not (job.colocate and _segments(each.placed.group)))
    return JobAliases(
        namespace=job.namespace, job_id=job.owner_id, clients=clients, is_colocated=job.colocate, names=names
    )


def _of_member(
    client: str, own: Mapping[str, AllocRunner], jobs: Iterable[Mapping[str, AllocRunner]]
) -> JobAliases:
    """The names in the segments of the allocation at the address `client`."""
    job, joined = _newest(own), {each.name for each in _segments(own[client].placed.group)}

    def aliases(group: TaskGroup) -> set[str]:
        shared = (each for each in _segments(group) if each.name in joined)
        return {alias.lower() for each in shared for alias in (*group.networks[0].aliases, *each.aliases)}

    reserved = {alias for group in job.task_groups for alias in aliases(group)}
    names: dict[str, tuple[str, ...]] = dict.fromkeys(sorted(reserved), ())
    internal: set[str] = set()
    failing: set[str] = set()
    for runners, at, runner in ((each, *pair) for each in jobs for pair in each.items()):
        if runner.placed.job.namespace == job.namespace:
            internal.update(each.name for each in _segments(runner.placed.group) if each.internal)
            for alias in aliases(runner.placed.group) if _is_listed(runner, runners) else ():
                if at in own or alias not in reserved:
                    names[alias] = (*names.get(alias, ()), at)
            if runner.is_failing:
                failing.add(at)
    return JobAliases(
        namespace=job.namespace,
        job_id=job.id,
        clients=(client,),
        is_colocated=True,
        names={alias: _working(addresses, failing) for alias, addresses in names.items()},
        is_internal=joined <= internal,
        is_sealed=job.rehearsal is not None,
    )


def _is_listed(runner: AllocRunner, of_job: Mapping[str, AllocRunner]) -> bool:
    """With start-first, the names lead to the old allocation until its replacement has taken over."""
    old = runner.placed.alloc.overlaps
    waits = old and any(each.placed.alloc.id == old and not each.is_leaving for each in of_job.values())
    return not (waits or runner.is_leaving or runner.placed.job.run)


def _working(addresses: Sequence[str], failing: Collection[str]) -> tuple[str, ...]:
    """A failing replica is named only if there is no other."""
    return tuple(address for address in addresses if address not in failing) or tuple(addresses)


def _newest(own: Mapping[str, AllocRunner]) -> Job:
    """During an update, the newest version knows the names that the others do not know yet."""
    return max((runner.placed.job for runner in own.values()), key=lambda job: (job.run is None, job.version))


def _segments(group: TaskGroup) -> tuple[Segment, ...]:
    return group.networks[0].segments if group.networks else ()
