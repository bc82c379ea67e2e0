"""What counts as an outage under guarantee 2: a node without power, or a service with too few instances.

An instance that a planned operation stops or adds has until its `healthy_deadline`. Only then does an outage begin.
"""

from collections import defaultdict
from math import inf

from daemon.model.policies import SECOND


class Outages:
    """Subjects are the ids of jobs and the names of nodes."""

    def __init__(self, observer):
        self._observer = observer
        #: subject -> when its present outage began.
        self.began_s = {}
        #: subject -> when it last had an outage.
        self.last_seen_s = defaultdict(lambda: -inf)
        #: job -> when it last lacked an instance, even as planned.
        self.last_short_s = defaultdict(lambda: -inf)
        #: job -> a deadline for each instance that planned work has stopped or added.
        self._deadlines_s = defaultdict(list)
        #: job -> when it last had as many processes as it should.
        self._last_placed_s = defaultdict(float)
        self._last_whole_s = defaultdict(float)
        self._counts = defaultdict(int)
        observer.on_sample.append(self._sample)
        observer.world.on_stop_signal.append(self._note_stop)

    def unplaced_for_s(self, job_id):
        """For how long one of the job's instances has not even been starting."""
        return self._observer.now_s - self._last_placed_s[job_id]

    def short_for_s(self, job_id):
        """For how long the job has lacked an instance without a break."""
        return self._observer.now_s - self._last_whole_s[job_id]

    def _note_stop(self, task):
        self._allow_start(task.config.job_id)

    def _allow_start(self, job_id):
        group = self._observer.records.group(job_id)
        if group is not None and job_id in self._observer.services:
            deadline_s = self._observer.now_s + group.update.healthy_deadline_ns / SECOND
            self._deadlines_s[job_id].append(deadline_s)

    def _sample(self):
        observer = self._observer
        for node in observer.cluster.nodes:
            self._update(node.name, is_out=not node.has_power)
        for job_id in observer.services:
            self._note_count(job_id)
            missing = observer.missing(job_id)
            if missing:
                self.last_short_s[job_id] = observer.now_s
            else:
                self._last_whole_s[job_id] = observer.now_s
            starting = sum(deadline_s > observer.now_s for deadline_s in self._deadlines_s[job_id])
            self._update(job_id, is_out=missing > starting)

    def _note_count(self, job_id):
        group = self._observer.records.group(job_id)
        count = group.count if group else 0
        for _ in range(self._counts[job_id], count):
            self._allow_start(job_id)
        self._counts[job_id] = count
        if len(self._observer.running(job_id)) >= count:
            self._last_placed_s[job_id] = self._observer.now_s

    def _update(self, subject, *, is_out):
        if is_out:
            self.began_s.setdefault(subject, self._observer.now_s)
            self.last_seen_s[subject] = self._observer.now_s
        else:
            self.began_s.pop(subject, None)
