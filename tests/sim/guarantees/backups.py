"""Guarantee 4: a successful backup has the application's data, and what ran before it runs after it."""

from tests.sim.guarantees.observer import MACHINES, NOTICE_S
from tests.sim.guarantees.timeline import CLUSTER

#: from the last read or copy of a volume until its instance runs again.
_RESUME_S = 30.0
#: the orders after which an instance may have to wait for a node, whatever happens to its volume.
_EVICTIONS = {"alloc-stop", "drain-deadline"}


class BackupChecker:
    def __init__(self, observer, writes):
        self._observer = observer
        self._writes = writes
        self._disks = observer.world.volume_data
        observer.on_sample.append(self._sample)

    def rows_of(self, volumes):
        """By volume, the rows that a backup must have if it is ordered now."""
        return {volume: self._writes.acknowledged[volume] for volume in volumes}

    def backup_succeeded(self, job_id, expected, ordered_s):
        """The volumes of one instance were backed up. `expected`: `rows_of` them, at the time of the order."""
        observer = self._observer
        during = observer.timeline.since(ordered_s, *expected)
        last_rows = set()
        for volume, rows in expected.items():
            # a restore takes rows away, and one volume may be restored without the others
            if self._writes.may_be_restored(volume, ordered_s):
                return
            stored = self._disks.newest_snapshot(volume)
            last_rows.add(stored[-1:])
            if stored[: len(rows)] != rows:
                message = f"the snapshot of {volume} lacks rows that were acknowledged before the backup"
                observer.report(4, "incomplete-backup", job_id, message, since_s=ordered_s, during=during)
        if len(last_rows) > 1:
            message = f"the snapshots of {' and '.join(expected)} are from different moments"
            observer.report(4, "inconsistent-backup", job_id, message, since_s=ordered_s, during=during)

    def _sample(self):
        for job_id in self._observer.services:
            newest = {task.config.alloc_name: task for task in self._observer.instances(job_id)}
            for task in newest.values():
                if task.volumes and task.signalled_s is not None:
                    self._check_resumed(task)

    def _check_resumed(self, task):
        """`task` was stopped, and has no successor yet."""
        observer = self._observer
        job_id = task.config.job_id
        operations = self._disks.operations_around(task.signalled_s, task.volumes)
        if not operations or observer.now_s - self._disks.last_used_s(task.volumes) < _RESUME_S:
            return
        since_s = task.signalled_s - NOTICE_S
        if not observer.is_calm or observer.timeline.since(observer.now_s - _RESUME_S, MACHINES):
            return
        subjects = [job_id, task.config.alloc_id, task.machine.name, CLUSTER]
        during = observer.timeline.since(since_s, *subjects) | operations
        if during & _EVICTIONS:
            return
        # only a backup keeps the allocation with its rendered templates
        if "purge-variable" in during and (operations != {"backup"} or observer.records.is_dismissed(task)):
            return
        message = f"{task} was stopped for a {min(operations)}, and does not run again"
        observer.report(4, "not-resumed", job_id, message, since_s=task.signalled_s, during=during)
