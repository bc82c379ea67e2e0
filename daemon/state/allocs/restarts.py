"""RestartIndex: the running allocations of each job whose tasks are being restarted. Pure.

Theory: an allocation is `running` between two restarts of its task, so the summary of a job cannot tell a crash loop
from work, and a list of jobs cannot afford to read every allocation. This index is derived from the rows, and is never
part of a snapshot.
"""

from collections.abc import Collection

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.monitoring.condition import NEVER_NS, Condition
from daemon.model.older.conditions import crash_of
from daemon.state.allocs.task_packing import mentions_restart, unpack_states
from daemon.state.job_index import JobKey


def restarting_until_ns(condition: Condition | None, packed_states: bytes) -> int | None:
    """Until when an allocation counts as restarting; None: it has not crashed, and is not being restarted."""
    if condition is not None:
        is_restarting = condition.stop is not None
        crash = condition.crash
        if not is_restarting and crash is None:
            return None
    elif mentions_restart(packed_states):
        tasks = unpack_states(packed_states)
        is_restarting = any(task.waits_for_restart for task in tasks.values())
        crash = crash_of(tasks)
    else:
        return None
    if is_restarting:
        return NEVER_NS
    return crash.settled_at_ns if crash is not None else 0


class RestartIndex:
    """Job -> allocation id -> the time until which it counts as restarting."""

    def __init__(self) -> None:
        self._until_ns: dict[JobKey, dict[str, int]] = {}

    def note(self, alloc: Allocation, packed_states: bytes) -> None:
        """Record an allocation as it is now."""
        key = (alloc.namespace, alloc.job_id)
        is_running = alloc.client_status == ClientStatus.RUNNING
        until_ns = restarting_until_ns(alloc.condition, packed_states) if is_running else None
        if until_ns is not None:
            self._until_ns.setdefault(key, {})[alloc.id] = until_ns
        elif key in self._until_ns:
            self.forget(key, alloc.id)

    def forget(self, key: JobKey, alloc_id: str) -> None:
        """Remove an allocation."""
        known = self._until_ns.get(key, {})
        if known.pop(alloc_id, None) is not None and not known:
            del self._until_ns[key]

    def of_job(self, key: JobKey, now_ns: int) -> list[str]:
        """Ids of the job's allocations that are restarting now."""
        known = self._until_ns.get(key)
        return [id_ for id_, until_ns in known.items() if now_ns < until_ns] if known else []

    def is_restarting(self, alloc: Allocation, now_ns: int) -> bool:
        return now_ns < self._until_ns.get((alloc.namespace, alloc.job_id), {}).get(alloc.id, 0)

    def ever(self, key: JobKey) -> Collection[str]:
        """Ids of the job's running allocations that have crashed, or are being restarted."""
        return self._until_ns.get(key, ())
