"""Guarantees 4 and 5: a volume has one writer, which finds every acknowledged row, or else the restored ones."""

import itertools
from collections import defaultdict

from tests.sim.guarantees.observer import SETTLE_S


class WriteChecker:
    """At each sample, each instance that is not frozen appends one row to all of its volumes."""

    def __init__(self, observer):
        self._observer = observer
        self._disks = observer.world.volume_data
        self._row_numbers = itertools.count()
        #: volume -> the rows that it must have.
        self.acknowledged = defaultdict(tuple)
        #: volume -> the directory that has got its last row.
        self._directories = {}
        #: volume -> whether it is forced, for each restore whose result no instance has seen yet.
        self._restores = {}
        #: the volumes among those whose restore has reported success.
        self._restored = set()
        #: the directories that a forced restore has left behind. A node that is cut off may go on writing to them.
        self._superseded = set()
        observer.on_sample.append(self._sample)

    def restore_ordered(self, volume, *, force):
        self._restores[volume] = force or self._restores.get(volume, False)

    def restore_succeeded(self, volume):
        if volume not in self._restores:
            return
        self._restored.add(volume)
        if self._restores[volume]:
            self._superseded.add(self._directories.get(volume))

    def may_be_restored(self, volume, since_s):
        """Whether a restore is outstanding, or has taken effect since that time."""
        return volume in self._restores or "restored" in self._observer.timeline.since(since_s, volume)

    def _sample(self):
        writers = {}
        for job_id in self._observer.services:
            for task in self._observer.running(job_id):
                if task.is_frozen:
                    continue
                row = next(self._row_numbers)
                for volume, directory in task.volumes.items():
                    if directory in self._superseded:
                        continue
                    first = writers.setdefault(volume, task)
                    if first is not task and not self._restores.get(volume):
                        self._report(4, "two-writers", volume, task, f"{first} and {task} both write to it")
                    self._check_rows(task, volume, directory)
                    self._append(volume, directory, row)

    def _check_rows(self, task, volume, directory):
        rows = self._disks.directories[directory]
        previous = self._directories.get(volume)
        # a move also brings a new directory, and the rows in it may equal those of a snapshot
        is_only_moved = (
            rows == self.acknowledged[volume]
            and directory not in self._disks.restored
            and volume not in self._restored
        )
        if (
            volume in self._restores
            and directory != previous
            and not is_only_moved
            and rows in self._disks.snapshots[volume]
        ):
            self._observer.timeline.mark("restored", volume)
            self._restored.discard(volume)
            was_forced = self._restores.pop(volume)
            if was_forced:
                self._superseded.add(previous)
        elif volume in self._restored or (volume in self._restores and rows != self.acknowledged[volume]):
            self._restored.discard(volume)
            self._report(4, "wrong-restore", volume, task, f"{task} does not find the rows of a snapshot")
        elif rows != self.acknowledged[volume]:
            lost = set(self.acknowledged[volume]) - set(rows)
            self._report(5, "lost-write", volume, task, f"{task} lacks {len(lost)} acknowledged rows")

    def _append(self, volume, directory, row):
        self._disks.directories[directory] += (row,)
        self._directories[volume] = directory
        self.acknowledged[volume] = self._disks.directories[directory]

    def _report(self, guarantee, check, volume, task, message):
        during = self._observer.timeline.since(task.started_s - SETTLE_S, volume, task.machine.name)
        self._observer.report(guarantee, check, volume, message, since_s=task.started_s, during=during)
