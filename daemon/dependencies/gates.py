"""Which groups of a job must wait, with the chain of causes. Pure."""

from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from daemon.dependencies.conditions import Unmet, unmet
from daemon.dependencies.migrations import awaited_migration
from daemon.dependencies.restores import awaited_restore
from daemon.dependencies.reverts import was_done_before
from daemon.health.migrations import Migration, running_migrations
from daemon.jobspec.rules.dependencies import Vertex, targets
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.dependency import Dependency
from daemon.model.scheduling.plan import Hold
from daemon.state.state import State
from plugins.durations import format_duration

#: links of a chain that are shown: the first ones, and the last.
_SHOWN = 4


class Gate(NamedTuple):
    """Why a group gets no new allocation."""

    #: what it waits for, then what that waits for, down to the first cause.
    chain: tuple[str, ...]
    #: the last group of the chain; None if it does not exist.
    cause: Vertex | None = None
    #: the first cause has failed, or the wait has timed out.
    is_final: bool = False
    has_timed_out: bool = False
    #: when it times out; 0: never.
    deadline_ns: int = 0


class Gates:
    """The gates of one namespace, at one index."""

    def __init__(self, state: State, namespace: str, now_ns: int) -> None:
        self._state = state
        self._now_ns = now_ns
        self._find = partial(state.job, namespace)
        self._allocs: dict[str, dict[str, list[Allocation]]] = {}
        self._migrations: dict[str, list[Migration]] = {}
        self._known: dict[Vertex, Gate | None] = {}

    def of(self, job: Job, group: TaskGroup) -> Gate | None:
        """The gate of a group; None if it may get new allocations. The gates of its dependencies are found first."""
        # a depth-first search without recursion, because a pipeline may have thousands of steps. Each group
        # is entered only once, because simultaneous submissions or a revert can create a cycle
        stack = [(job, group)]
        entered = set()
        while stack:
            top_job, top_group = stack[-1]
            vertex = (top_job.id, top_group.name)
            if vertex in self._known:
                stack.pop()
            elif vertex in entered:
                stack.pop()
                self._known[vertex] = self._gate(top_job, top_group)
            else:
                entered.add(vertex)
                for dependency in top_job.dependencies(top_group):
                    for other_job, other_group in targets(top_job, dependency, self._find):
                        if (other_job.id, other_group.name) not in entered:
                            stack.append((other_job, other_group))
        return self._known[job.id, group.name]

    def _gate(self, job: Job, group: TaskGroup) -> Gate | None:
        """The worst of a group's unmet dependencies, with the earliest of their deadlines."""
        allocs = [alloc for alloc in self._allocs_of(job, group) if alloc.job_version == job.version]
        since_ns = max((job.submit_time_ns, *(alloc.create_time_ns for alloc in allocs)))
        if job.dependencies(group) and (volume := awaited_restore(self._state, job, group)) is not None:
            return Gate((f'the volume "{volume.name}" is being restored',))
        if was_done_before(self._state, job, group):
            return None
        gates = [
            self._with_timeout(gate, dependency, since_ns)
            for dependency in job.dependencies(group)
            for gate in self._unmet(job, dependency, has_begun=bool(allocs))
        ]
        if (migration := self._awaited_migration(job, group)) is not None:
            link = f"{migration.title} is still running; {migration.stop_command} ends it"
            gates.insert(0, Gate((link,), (job.id, migration.group.name)))
        if not gates:
            return None
        worst = max(gates, key=lambda gate: (gate.has_timed_out, gate.is_final))
        deadline_ns = min((gate.deadline_ns for gate in gates if gate.deadline_ns), default=0)
        return worst._replace(deadline_ns=deadline_ns)

    def _awaited_migration(self, job: Job, group: TaskGroup) -> Migration | None:
        if job.id not in self._migrations:
            self._migrations[job.id] = running_migrations(self._state, job, self._now_ns)
        return awaited_migration(
            self._state, job, group, self._allocs_of(job, group), self._migrations[job.id]
        )

    def _with_timeout(self, gate: Gate, dependency: Dependency, since_ns: int) -> Gate:
        if not dependency.timeout_ns:
            return gate
        if self._now_ns < since_ns + dependency.timeout_ns:
            return gate._replace(deadline_ns=since_ns + dependency.timeout_ns)
        first = f"{gate.chain[0]}, after the timeout of {format_duration(dependency.timeout_ns)}"
        return gate._replace(chain=(first, *gate.chain[1:]), is_final=True, has_timed_out=True)

    def _unmet(self, job: Job, dependency: Dependency, *, has_begun: bool) -> Iterator[Gate]:
        """A gate for each group that the dependency names and that does not meet its condition.

        `has_begun`: the dependent group already has allocations of the job's current version.
        """
        awaited = list(targets(job, dependency, self._find))
        if not awaited:
            what = f'group "{dependency.group}" of job' if self._find(dependency.job) else "job"
            yield Gate((f'{what} "{dependency.job}" does not exist',))
        # a dependency on a whole job ignores the groups with a count of 0, unless there are no others
        required = [(other, group) for other, group in awaited if group.count]
        if required and not dependency.group:
            awaited = required
        for other, group in awaited:
            condition = dependency.condition or ("complete" if other.ends(group) else "healthy")
            # the other job was complete when the dependent group began. If it runs again, the replacements
            # of that group must not wait for it
            if condition == "complete" and has_begun and other.id != job.id:
                continue
            if (lack := self._lack(job, other, group, condition, dependency)) is None:
                continue
            name = f'group "{group.name}"' + (f' of job "{other.id}"' if other.id != job.id else "")
            link = f"{name} is not {condition}: {lack.text}"
            its_gate = self._known.get((other.id, group.name))
            if its_gate is None or other.stop or self._has_current_allocs(other, group):
                yield Gate((link,), (other.id, group.name), lack.is_final)
            else:
                # that group is waiting itself, so the chain continues
                is_final = lack.is_final or (its_gate.is_final and other.ends(group))
                yield Gate((link, *_shortened(its_gate.chain)), its_gate.cause, is_final)

    def _lack(
        self, job: Job, other: Job, group: TaskGroup, condition: str, dependency: Dependency
    ) -> Unmet | None:
        """Why a group of `other`, on which `job` depends, does not meet the condition; None if it does."""
        if other.periodic is not None or other.parameterized_job is not None:
            if other.id != job.id:
                return Unmet("its job only launches other jobs")
        elif other.stop:
            return Unmet("its job is stopped")
        return unmet(
            self._state,
            other,
            group,
            self._allocs_of(other, group),
            condition,
            self._now_ns,
            is_own=other.id == job.id,
            skips_min_healthy_time=dependency.skip_min_healthy_time,
        )

    def _has_current_allocs(self, job: Job, group: TaskGroup) -> bool:
        """Whether the group has allocations of the job's version, and so has got past its own dependencies."""
        return any(each.job_version == job.version for each in self._allocs_of(job, group))

    def _allocs_of(self, job: Job, group: TaskGroup) -> list[Allocation]:
        if job.id not in self._allocs:
            self._allocs[job.id] = defaultdict(list)
            for alloc in self._state.allocs_by_job(*job.key):
                self._allocs[job.id][alloc.task_group].append(alloc)
        return self._allocs[job.id][group.name]


def _shortened(chain: tuple[str, ...]) -> tuple[str, ...]:
    """Leave out the middle of a long chain."""
    if len(chain) <= _SHOWN:
        return chain
    return (*chain[: _SHOWN - 2], "...", chain[-1])


def holds(state: State, job: Job, now_ns: int) -> dict[str, Hold]:
    """The groups of a job that get no new allocation now, for the scheduler."""
    if job.stop:
        return {}
    gates = Gates(state, job.namespace, now_ns)
    held = {}
    for group in job.task_groups:
        gate = gates.of(job, group)
        if gate is not None:
            held[group.name] = Hold(reason="; ".join(gate.chain), is_final=gives_up(job, gate))
    return held


def gives_up(job: Job, gate: Gate) -> bool:
    """Whether the group ends without running. Services keep waiting: somebody may repair the cause."""
    return gate.is_final and job.type in (JobType.BATCH, JobType.SYSBATCH)
