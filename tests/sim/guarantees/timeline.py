"""Which operations and faults were in progress, and when."""

import contextlib
from collections import Counter
from typing import NamedTuple

#: the subject of an activity that concerns every job.
CLUSTER = "*"


class Activity(NamedTuple):
    """An operation or a fault. Its subject is a job, an allocation, a volume, a machine or CLUSTER."""

    name: str
    subject: str


class Timeline:
    def __init__(self, world):
        self._world = world
        self._in_progress = Counter()
        self._last_seen_s = {}

    def mark(self, name, subject):
        """Record that the activity is happening now."""
        self._last_seen_s[Activity(name, subject)] = self._world.loop.time()

    @contextlib.contextmanager
    def during(self, name, subject):
        """Record that the activity lasts as long as the block."""
        self.mark(name, subject)
        self._in_progress[name, subject] += 1
        try:
            yield
        finally:
            self._in_progress[name, subject] -= 1
            self.mark(name, subject)

    def is_in_progress(self, name, subject):
        return self._in_progress[name, subject] > 0

    def since(self, time_s, *subjects):
        """The names of the activities that have concerned one of the subjects since that time."""
        names = set()
        for activity, last_seen_s in self._last_seen_s.items():
            is_recent = last_seen_s >= time_s or self.is_in_progress(*activity)
            if is_recent and activity.subject in subjects:
                names.add(activity.name)
        return names
