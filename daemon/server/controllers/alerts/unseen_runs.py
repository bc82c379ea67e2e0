"""The alerts about runs of `encamp batch` that have failed while nobody followed them.

Theory: whoever follows a run asks the leader for its status, so the leader knows who has been told of the end. A new
leader does not, so a failure from before its time is only an event, which notifiers do not repeat.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from daemon.model.base import NS_PER_S
from daemon.model.enums import JobHealth
from daemon.model.job import Job
from daemon.model.monitoring.alert import Alert
from daemon.server.controllers.alerts.conditions import Healths, about_job
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: a follower asks several times a second, unless it is fetching a large result.
_FOLLOWED_NS = 30 * NS_PER_S


@dataclass
class _Run:
    """What is known of one version of a job."""

    version_index: int
    asked_ns: int = 0
    is_end_seen: bool = False
    ended_ns: int = 0


class UnseenRuns:
    """One for each leadership, which has begun at `since_ns`."""

    def __init__(self, since_ns: int) -> None:
        self._since_ns = since_ns
        self._runs: dict[JobKey, _Run] = {}

    def note_status(self, state: State, job: Job, now_ns: int, *, is_over: bool) -> None:
        """Somebody has been told how far the job has got."""
        run = self._run(state, job)
        run.asked_ns = now_ns
        run.is_end_seen = is_over

    def alerts(self, state: State, healths: Healths, now_ns: int) -> Iterator[Alert]:
        for key, assessment in healths.items():
            job = state.job(*key) if assessment.health is JobHealth.FAILED else None
            if job is None or not job.is_ad_hoc or job.is_one_off or job.rehearsal is not None:
                continue
            run = self._run(state, job)
            if run.is_end_seen or (run.asked_ns and now_ns < run.asked_ns + _FOLLOWED_NS):
                continue
            if not run.ended_ns:
                times_ns = (alloc.modify_time_ns for alloc in state.allocs_by_job(*key))
                run.ended_ns = max(times_ns, default=job.submit_time_ns)
            day_ns = state.calendar.day_ns(run.ended_ns)
            command = f"encamp batch status -namespace {job.namespace} {shlex.quote(job.id)}"
            yield about_job(
                key,
                "job/{}/failed",
                "the batch run of {} has failed",
                status="firing" if run.ended_ns >= self._since_ns else "event",
                since_ns=day_ns,
                event_ns=day_ns,
                details=(f"`{command}` lists the failures, and ends this alert.",),
            )

    def _run(self, state: State, job: Job) -> _Run:
        run = self._runs.get(job.key)
        if run is None or run.version_index != job.job_modify_index:
            self._runs = {key: each for key, each in self._runs.items() if state.job(*key) is not None}
            run = self._runs[job.key] = _Run(job.job_modify_index)
        return run
