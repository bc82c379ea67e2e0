"""RestartIndex: the running allocations of each job whose tasks are being restarted. Pure.

Theory: an allocation is `running` between two restarts of its task, so the summary of a job cannot tell a crash loop
from work. Task states are stored compressed, and a list of jobs cannot afford to unpack them. This index is derived
from the rows, and is never part of a snapshot.
"""

from __future__ import annotations

from collections.abc import Collection

from daemon.model.enums import ClientStatus
from daemon.state.allocs.task_packing import mentions_restart, unpack_states
from daemon.state.job_index import JobKey


class RestartIndex:
    """Job -> allocation id -> the time until which it counts as restarting."""

    def __init__(self) -> None:
        self._until_ns: dict[JobKey, dict[str, int]] = {}

    def note(self, key: JobKey, alloc_id: str, status: ClientStatus, states: bytes) -> None:
        """Record the current status and packed task states of an allocation."""
        if status == ClientStatus.RUNNING and mentions_restart(states):
            until_ns = max(state.restarting_until_ns for state in unpack_states(states).values())
            self._until_ns.setdefault(key, {})[alloc_id] = until_ns
        elif key in self._until_ns:
            self.forget(key, alloc_id)

    def forget(self, key: JobKey, alloc_id: str) -> None:
        """Remove an allocation."""
        known = self._until_ns.get(key, {})
        if known.pop(alloc_id, None) is not None and not known:
            del self._until_ns[key]

    def of_job(self, key: JobKey, now_ns: int) -> list[str]:
        """Ids of the job's allocations that are restarting now."""
        known = self._until_ns.get(key)
        return [id_ for id_, until_ns in known.items() if now_ns < until_ns] if known else []

    def ever(self, key: JobKey) -> Collection[str]:
        """Ids of the job's running allocations that have a restart among their events."""
        return self._until_ns.get(key, ())
