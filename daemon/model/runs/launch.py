"""Launches of a periodic or parameterized job: the last one, the next one, and the outcome of each. Pure."""

from daemon.model.base import Wire

#: launches kept for each job, newest first.
RUNS_KEPT = 30


class Run(Wire, frozen=True, kw_only=True):
    """One launch.

    `outcome`: "" while its job has not ended (`pending` in answers for people); then complete, failed, stopped, or
    skipped. For skipped, `reason` says why.
    """

    job_id: str = ""
    launch_ns: int
    forced: bool = False
    outcome: str = ""
    reason: str = ""
    ended_ns: int = 0


class Launches(Wire, frozen=True, kw_only=True):
    """The launches of one parent job. Times are UTC ns. `next_ns` 0: no launch is planned, or not yet."""

    namespace: str
    job_id: str
    last_ns: int = 0
    next_ns: int = 0
    runs: tuple[Run, ...] = ()
    modify_index: int = 0
    #: when a launch has last completed, which may be before all `runs`.
    last_success_ns: int = 0
    #: in the table of schedules: the group that has the schedule.
    group: str = ""

    @property
    def schedule_key(self) -> tuple[str, str, str]:
        return (self.namespace, self.job_id, self.group)

    @property
    def last_failed(self) -> Run | None:
        """The newest launch with a result, if that is a failure."""
        run = next((each for each in self.runs if each.outcome in ("complete", "failed")), None)
        return run if run is not None and run.outcome == "failed" else None
