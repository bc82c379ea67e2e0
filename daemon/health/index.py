"""Caches the assessment of each job that was asked for, until a change or a deadline concerns that job. Pure."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from daemon.health.deadlines import Deadlines
from daemon.health.doubts import is_doubtful
from daemon.health.job_health import Assessment, assess
from daemon.model.enums import JobHealth
from daemon.model.job import Job
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.node import Node
from daemon.state.changes import Changes
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: a job with more instances is judged by its counters where they suffice.
_LARGE = 20
#: a job that needs a look at each of so many allocations is judged at most once in this time for each of them.
_HUGE, _PAUSE_NS = 1000, 200_000
_UNKNOWN = Assessment(JobHealth.DEGRADED, problem="an internal error hides its health")


@dataclass(slots=True)
class Entry:
    """A caller may keep it until it expires, which a change makes it do at once."""

    assessment: Assessment
    expires_ns: float


class HealthIndex:
    """One for each server."""

    def __init__(self, state: State, now_ns: Callable[[], int], isolate: Isolate = unisolated) -> None:
        self._isolate = isolate
        self._state = state
        self._now_ns = now_ns
        self._known: dict[JobKey, Entry] = {}
        self._reset()

    def _expire(self, key: JobKey) -> None:
        if (entry := self._known.pop(key, None)) is not None:
            entry.expires_ns = 0

    def _reset(self) -> None:
        for key in list(self._known):
            self._expire(key)
        #: the entries of huge jobs, which outlast changes.
        self._held: dict[JobKey, Entry] = {}
        self._unheard = self._state.unheard_nodes
        self._changed_nodes: set[str] = set()
        #: the jobs on each doubtful node; None: nobody has asked yet.
        self._doubtful: dict[str, set[JobKey]] | None = None

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if changes.reset:
            self._reset()
        if self._doubtful is None:
            return
        for old, new in changes.nodes:
            if old is not None and (new is None or _visibility(old) != _visibility(new)):
                self._changed_nodes.add(old.id)
        if len(self._changed_nodes) > self._state.node_count:
            self._reset()
        for before, after in changes.jobs:
            if (job := after or before) is not None:
                self._held.pop(job.key, None)
                self._expire(job.key)
                self._expire((job.namespace, job.parent_id))
        if self._doubtful:
            # a job may arrive on a node that was doubtful before
            for _, alloc in changes.allocs:
                if alloc is not None and alloc.node_id in self._doubtful:
                    self._doubtful[alloc.node_id].add((alloc.namespace, alloc.job_id))
        if self._known:
            for key in _jobs_of(changes):
                self._expire(key)

    def refresh(self) -> int:
        """Take in what has become known about nodes. Returns the time, with which entries are compared."""
        state = self._state
        if self._unheard is not state.unheard_nodes:
            self._changed_nodes |= self._unheard ^ state.unheard_nodes
            self._unheard = state.unheard_nodes
        if self._doubtful is None:
            self._doubtful = {}
            self._changed_nodes = {node.id for node in state.nodes() if is_doubtful(state, node)}
        while self._changed_nodes:
            node_id = self._changed_nodes.pop()
            jobs = {(alloc.namespace, alloc.job_id) for alloc in state.allocs_by_node(node_id)}
            for key in jobs:
                self._expire(key)
            self._doubtful.pop(node_id, None)
            if (node := state.node(node_id)) is not None and is_doubtful(state, node):
                self._doubtful[node_id] = jobs
        return self._now_ns()

    def of(self, job: Job) -> Assessment:
        """`job`: a latest version."""
        return self.entry(job).assessment

    def entry(self, job: Job) -> Entry:
        now_ns, key = self.refresh(), job.key
        for cache in (self._known, self._held):
            entry = cache.get(key)
            if entry is not None and now_ns < entry.expires_ns:
                return entry
        is_large = sum(group.count for group in job.task_groups) > _LARGE
        trusts_counters = is_large and not any(key in jobs for jobs in (self._doubtful or {}).values())
        deadlines = Deadlines(now_ns)
        assessment = self._isolate(
            Subject.job(*key), assess, self._state, job, deadlines, trusts_counters=trusts_counters
        )
        if assessment is None:
            return Entry(_UNKNOWN, 0)
        # a caller that works in turns may hold a version that has been replaced
        if self._state.job(*key) is not job:
            return Entry(assessment, 0)
        if assessment.wanted > _HUGE:
            self._held[key] = Entry(assessment, now_ns + assessment.wanted * _PAUSE_NS)
        entry = self._known[key] = Entry(assessment, deadlines.next_ns)
        return entry

    def jobs(self) -> dict[JobKey, Assessment]:
        """All jobs but launches."""
        return {key: self.of(job) for key, job, _ in self._state.jobs_from()}


def _visibility(node: Node) -> tuple[object, ...]:
    """The fields on which the health of its allocations depends."""
    return node.epoch, node.is_absent


def _jobs_of(changes: Changes) -> Iterator[JobKey]:
    rows: list[Any] = [new or old for old, new in (*changes.allocs, *changes.evals, *changes.deployments)]
    rows += [each for old, new in changes.pairs_of("services") for each in (*old, *new)]
    yield from ((each.namespace, each.job_id) for each in (*rows, *changes.blocks) if each)
    yield from changes.keys_of("launches")
    yield from changes.keys_of("disruptions")
    yield from changes.keys_of("failing_routes")
