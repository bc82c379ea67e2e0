"""How far a batch job has got, without a look at all of its allocations. Pure.

Theory: each allocation that ends causes an evaluation, so reading all of them each time would take quadratic time. An
allocation that has ended for good is *settled*: it is read once, and then is only a number in a set. The scheduler gets
these sets, and the allocations that are still open. All of it is derived from the state, and after any unusual change
it is derived again.

An input that could not even start has not failed, unless other inputs have started on its node. Its node is then
*unfit*: it may lack the program, or the network to build the environment, and would fail one input after the other.
"""

from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.completion import counted_version, did_its_work
from daemon.model.scheduling.plan import GroupProgress
from daemon.scheduler.reconcile.run_limits import is_rescheduled
from daemon.state.changes import Changes
from daemon.state.state import State


class Completion(NamedTuple):
    modify_index: int
    alloc_id: str


@dataclass
class Tally:
    """Of one group."""

    #: a bit for the number of each settled allocation that keeps its place.
    finished: int = 0
    complete: int = 0
    #: number -> allocation id.
    failed: dict[int, str] = field(default_factory=dict)
    #: the nodes on which a task of the group has started.
    proven_nodes: set[str] = field(default_factory=set)
    #: node id -> an allocation that could not start there.
    failed_starts: dict[str, str] = field(default_factory=dict)

    @property
    def unfit_nodes(self) -> dict[str, str]:
        return {node: alloc for node, alloc in self.failed_starts.items() if node not in self.proven_nodes}


class JobProgress:
    """Of one version of a job. `settle` brings it up to date."""

    def __init__(self, state: State, job: Job) -> None:
        self._job = job
        self.has_inputs = job.has_inputs
        self.job_modify_index = job.job_modify_index
        self.tallies: dict[str, Tally] = defaultdict(Tally)
        self._completions: list[Completion] = []
        self.open_ids = dict.fromkeys(alloc.id for alloc in state.alloc_outlines(*job.key))

    def settle(self, state: State) -> tuple[Allocation, ...]:
        """Returns the open allocations."""
        allocs = list(filter(None, map(state.alloc, self.open_ids)))
        for alloc in filter(self._counts, allocs):
            self._note_start(alloc)
        still_open = []
        completions = []
        for alloc in allocs:
            complete_before = self.tallies[alloc.task_group].complete
            if not self._settled(alloc):
                still_open.append(alloc)
            elif self.tallies[alloc.task_group].complete > complete_before:
                completions.append(Completion(alloc.modify_index, alloc.id))
        self._completions += sorted(completions)
        self.open_ids = dict.fromkeys(alloc.id for alloc in still_open)
        return tuple(still_open)

    def _counts(self, alloc: Allocation) -> bool:
        return alloc.job_version == counted_version(self._job)

    def _note_start(self, alloc: Allocation) -> None:
        group = self._job.group(alloc.task_group)
        if group is None or not group.inputs:
            return
        tally = self.tallies[group.name]
        if alloc.began:
            tally.proven_nodes.add(alloc.node_id)
        elif alloc.client_status is ClientStatus.FAILED and not alloc.imposed_ending:
            tally.failed_starts.setdefault(alloc.node_id, alloc.id)

    def _settled(self, alloc: Allocation) -> bool:
        """Count the allocation, if nothing more will happen to it."""
        group = self._job.group(alloc.task_group)
        if not alloc.client_terminal:
            return False
        if group is None or not self._counts(alloc):
            return True
        tally = self.tallies[group.name]
        if did_its_work(alloc):
            tally.complete += not tally.finished >> alloc.index & 1
        elif alloc.next_allocation:
            # the scheduler chooses between an allocation that was away and its replacement
            return group.disconnect is None
        elif _has_failed_for_good(group, alloc, tally):
            tally.failed[alloc.index] = alloc.id
        else:
            return False
        tally.finished |= 1 << alloc.index
        return True

    def completed_after(self, index: int) -> list[str]:
        """The ids of the allocations that have completed after this index of the state; one for each number."""
        start = bisect_right(self._completions, index, key=lambda completion: completion.modify_index)
        return [completion.alloc_id for completion in self._completions[start:]]

    def for_scheduler(self) -> dict[str, GroupProgress]:
        return {
            name: GroupProgress(
                finished=tally.finished.to_bytes(tally.finished.bit_length() // 8 + 1, "little"),
                unfit_nodes=tuple(sorted(tally.unfit_nodes)),
                has_started=bool(tally.proven_nodes),
            )
            for name, tally in self.tallies.items()
        }


class BatchProgress:
    """The progress of the batch jobs that have not ended. `observe` consumes the state's changes."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._jobs: dict[tuple[str, str], JobProgress] = {}

    def of(self, job: Job) -> JobProgress:
        progress = self._jobs.get(job.key)
        if progress is None or progress.job_modify_index != job.job_modify_index:
            progress = JobProgress(self._state, job)
            if job.status is not JobStatus.DEAD:
                self._jobs[job.key] = progress
        return progress

    @property
    def has_inputs(self) -> bool:
        """Whether a job with inputs is under way."""
        return any(progress.has_inputs for progress in self._jobs.values())

    def observe(self, changes: Changes) -> None:
        if changes.reset:
            self._jobs.clear()
        if not self._jobs:
            return
        for block in changes.blocks:
            if (progress := self._jobs.get((block.namespace, block.job_id))) is not None:
                progress.open_ids.update(dict.fromkeys(map(block.alloc_id, range(block.count))))
        for before, after in changes.allocs:
            self._observe_alloc(before, after)
        for old_job, job in changes.jobs:
            if old_job is not None and (job is None or job.status is JobStatus.DEAD):
                self._jobs.pop(old_job.key, None)

    def _observe_alloc(self, before: Allocation | None, after: Allocation | None) -> None:
        alloc = before or after
        progress = self._jobs.get((alloc.namespace, alloc.job_id)) if alloc is not None else None
        if alloc is None or progress is None:
            return
        if before is None:
            progress.open_ids[alloc.id] = None
        elif alloc.id not in progress.open_ids and (after is None or _verdict(before) != _verdict(after)):
            del self._jobs[alloc.namespace, alloc.job_id]


def _has_failed_for_good(group: TaskGroup, alloc: Allocation, tally: Tally) -> bool:
    if alloc.server_terminal:
        return alloc.desired_transition.migrate_disable_placement
    if alloc.client_status is not ClientStatus.FAILED:
        return False
    return not is_rescheduled(group, alloc) and alloc.node_id not in tally.unfit_nodes


def _verdict(alloc: Allocation) -> tuple[object, ...]:
    """What settles an allocation, besides the end of its tasks."""
    return alloc.job_version, alloc.client_status, alloc.desired_status, alloc.desired_transition


def is_worth_tracking(job: Job) -> bool:
    """Whether its evaluations use its progress. Where data or a node follows from earlier allocations, they see all."""
    if job.type is not JobType.BATCH or job.stop:
        return False
    return any(group.inputs or (group.count > 1 and not job.colocate) for group in job.task_groups)
