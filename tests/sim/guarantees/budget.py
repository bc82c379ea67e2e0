"""Guarantee 1: no voluntary stop of an available instance leaves fewer than `count - max_parallel` available."""

from daemon.model.policies import SECOND
from tests.sim.guarantees.observer import NOTICE_S

#: the orders that pass the budget.
_EXPLICIT_ORDERS = {"alloc-stop", "drain-deadline", "restore"}


class BudgetChecker:
    """Judges each stop signal when the task receives it."""

    def __init__(self, observer):
        self._observer = observer
        self._counts = observer.counts
        observer.on_sample.append(self._note_counts)
        observer.world.on_stop_signal.append(self._check)

    def _note_counts(self):
        for job_id in self._observer.services:
            group = self._observer.records.group(job_id)
            if group is not None:
                self._counts[job_id][group.count] = self._observer.now_s

    def _check(self, task):
        observer = self._observer
        job_id = task.config.job_id
        group = observer.records.group(job_id)
        if group is None or job_id not in observer.services or task not in observer.serving(job_id):
            return
        reason = observer.records.stop_reason(task)
        # the servers have decided on the stop at some time since then
        decided_s = observer.now_s - NOTICE_S - task.request_s
        if task.responds_from_s > decided_s or not self._is_voluntary(task, decided_s):
            return
        others = [other for other in observer.instances(job_id) if other is not task]
        available = sum(self._may_count(other, group, decided_s) for other in others)
        recent_counts = [count for count, seen_s in self._counts[job_id].items() if seen_s >= decided_s]
        count = min([group.count, *recent_counts])
        if available >= count - max(group.update.max_parallel, (group.migrate or group.update).max_parallel):
            return
        during = observer.timeline.since(decided_s, job_id) | observer.symptoms(job_id)
        during.add(f"stopped-by-{reason}")
        if any(other.responds and not self._may_count(other, group, decided_s) for other in others):
            during.add("instance-is-new")
        message = f"{task} is stopped, which leaves {available} of {count} instances available"
        observer.report(1, "disruption-budget", job_id, message, since_s=observer.now_s, during=during)

    def _is_voluntary(self, task, since_s):
        """After a fault, a stop may be that of a lost allocation, or may have been decided long ago."""
        return self._observer.is_calm and not self._was_ordered_to_stop(task, since_s)

    def _was_ordered_to_stop(self, task, since_s):
        timeline = self._observer.timeline
        # `alloc stop` takes effect when a replacement can be placed, which may be much later
        orders = timeline.since(0, task.config.alloc_id) | timeline.since(
            since_s, task.machine.name, *task.volumes
        )
        return bool(orders & _EXPLICIT_ORDERS)

    def _may_count(self, task, group, decided_s):
        """Whether the instance is available, or has stopped being so too recently for the servers to foresee it."""
        if task.responds:
            return self._observer.now_s - task.responds_from_s >= group.update.min_healthy_time_ns / SECOND
        if task.responded_until_s < decided_s:
            return False
        return task.signalled_s is None or self._was_ordered_to_stop(task, decided_s)
