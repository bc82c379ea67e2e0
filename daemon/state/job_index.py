"""Indexes over jobs: their keys in order, the children of each parent, and the system jobs. Pure.

Theory: keys are sorted, and new ones are merged only when the order is needed. So registering many jobs is cheap, and a
binary search finds the start of a page. Jobs with a parent are in a separate list, so that a list without them does not
have to skip them. When their parent is gone, they move to the main list, because nothing else would show them.
"""

import heapq
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator

from daemon.model.enums import JobStatus, JobType
from daemon.model.job import Job
from daemon.model.networking.route import Claim
from daemon.model.releases.encrypted_env import value_keys

JobKey = tuple[str, str]


class SortedKeys:
    """A set of keys that is read in order."""

    __slots__ = ("_fresh", "_gone", "_keys")

    def __init__(self) -> None:
        self._keys: list[JobKey] = []
        self._fresh: list[JobKey] = []
        self._gone: set[JobKey] = set()

    def add(self, key: JobKey) -> None:
        """Add a key that is not in the set."""
        if key in self._gone:
            self._gone.discard(key)
        else:
            self._fresh.append(key)

    def remove(self, key: JobKey) -> None:
        """Remove a key that is in the set."""
        self._gone.add(key)
        # not left to `since`: nobody may ever list the children
        if len(self._gone) > max(64, (len(self._keys) + len(self._fresh)) // 4):
            self._keys = [each for each in self._keys if each not in self._gone]
            self._fresh = [each for each in self._fresh if each not in self._gone]
            self._gone = set()

    def since(self, start: JobKey) -> Iterator[JobKey]:
        """All keys from `start` on, in order. The set must not change meanwhile."""
        if self._fresh:
            # sorting a sorted list with a new tail is a merge
            self._keys.extend(sorted(self._fresh))
            self._keys.sort()
            self._fresh.clear()
        gone = self._gone
        for place in range(bisect_left(self._keys, start), len(self._keys)):
            key = self._keys[place]
            if key not in gone:
                yield key


class Children:
    """The children of one parent: ids in the order they came, counts by status, idempotency tokens."""

    __slots__ = ("by_status", "ids", "tokens")

    def __init__(self) -> None:
        self.ids: dict[str, None] = {}
        self.by_status: dict[JobStatus, int] = dict.fromkeys(JobStatus, 0)
        self.tokens: dict[str, str] = {}

    @property
    def active(self) -> int:
        """How many children have not ended."""
        return self.by_status[JobStatus.PENDING] + self.by_status[JobStatus.RUNNING]


class JobIndex:
    """Follows every change of a job's latest version."""

    def __init__(self) -> None:
        self._tops = SortedKeys()
        self._lower = SortedKeys()
        self._children: dict[JobKey, Children] = {}
        #: by parent. Runs end and go with their parent, so they are never orphans.
        self.run_ids: dict[JobKey, set[str]] = {}
        #: all jobs, and those whose parent is not among them.
        self._known: set[JobKey] = set()
        self._orphans: set[JobKey] = set()
        #: jobs that must be evaluated when any node joins or leaves.
        self.system: dict[JobKey, None] = {}
        #: the jobs that have routes, and those of each host name.
        self.claims: dict[JobKey, list[Claim]] = {}
        self.hosts: dict[str, set[JobKey]] = {}
        #: the jobs with a group in the private network.
        self.private: set[JobKey] = set()
        #: by the key of an encrypted value, the number of launches that use it.
        self.launch_values: Counter[str] = Counter()

    def changed(self, before: Job | None, after: Job | None) -> None:
        """A job was created (no `before`), replaced, or removed (no `after`). Its parent never changes."""
        job = after or before
        if job is not None and (
            before is None or after is None or before.task_groups is not after.task_groups
        ):
            self._set_claims(job.key, after.claims if after is not None else [])
            self._count_values(before, after)
            self.private.discard(job.key)
            if after is not None and after.uses_private_network:
                self.private.add(job.key)
        if after is not None and after.type == JobType.SYSTEM:
            self.system[after.key] = None
        elif before is not None and before.type == JobType.SYSTEM:
            del self.system[before.key]
        if job is None or (before is not None and after is not None and not job.parent_id):
            return
        if job.run is not None:
            self._run_changed(job, is_new=before is None, is_removed=after is None)
            return
        if before is None or after is None:
            self._move_children(job.key, is_there=after is not None)
        if before is None and job.parent_id and (job.namespace, job.parent_id) not in self._known:
            self._orphans.add(job.key)
        keys = self._tops if not job.parent_id or job.key in self._orphans else self._lower
        if before is None:
            keys.add(job.key)
        elif after is None:
            keys.remove(job.key)
            self._orphans.discard(job.key)
        if job.parent_id:
            self._count(job, before, after)

    def _count_values(self, before: Job | None, after: Job | None) -> None:
        if after is not None and after.values_of:
            self.launch_values.update(value_keys([after]))
        if before is not None and before.values_of:
            self.launch_values -= Counter(value_keys([before]))

    def _run_changed(self, run: Job, *, is_new: bool, is_removed: bool) -> None:
        parent = (run.namespace, run.parent_id)
        if is_new:
            self._lower.add(run.key)
            self.run_ids.setdefault(parent, set()).add(run.id)
        elif is_removed:
            self._lower.remove(run.key)
            self.run_ids[parent].remove(run.id)
            if not self.run_ids[parent]:
                del self.run_ids[parent]

    def _set_claims(self, key: JobKey, claims: list[Claim]) -> None:
        for host in {each.route.host for each in self.claims.pop(key, ())}:
            self.hosts[host].remove(key)
            if not self.hosts[host]:
                del self.hosts[host]
        for each in claims:
            self.claims[key] = claims
            self.hosts.setdefault(each.route.host, set()).add(key)

    def _move_children(self, parent: JobKey, *, is_there: bool) -> None:
        """Move the children to the main list when their parent is removed, and back when it is added."""
        found = self._children.get(parent)
        keys = {(parent[0], id_) for id_ in found.ids} if found is not None else set()
        if is_there:
            self._known.add(parent)
            for key in keys & self._orphans:
                self._tops.remove(key)
                self._lower.add(key)
            self._orphans -= keys
        else:
            self._known.discard(parent)
            for key in keys - self._orphans:
                self._lower.remove(key)
                self._tops.add(key)
            self._orphans |= keys

    def _count(self, job: Job, before: Job | None, after: Job | None) -> None:
        parent = (job.namespace, job.parent_id)
        found = self._children.get(parent)
        if found is None:
            found = self._children[parent] = Children()
        if before is not None:
            found.by_status[before.status] -= 1
        if after is not None:
            found.by_status[after.status] += 1
            found.ids[job.id] = None
            if job.dispatch_idempotency_token:
                found.tokens[job.dispatch_idempotency_token] = job.id
            return
        del found.ids[job.id]
        if found.tokens.get(job.dispatch_idempotency_token) == job.id:
            del found.tokens[job.dispatch_idempotency_token]
        if not found.ids:
            del self._children[parent]

    def children(self, parent: JobKey) -> Children | None:
        """The children of a job; None when it has none."""
        return self._children.get(parent)

    def since(self, start: JobKey, *, children: bool) -> Iterator[JobKey]:
        """Keys in order, from `start` on; with or without those of children."""
        if not children:
            return self._tops.since(start)
        return heapq.merge(self._tops.since(start), self._lower.since(start))
