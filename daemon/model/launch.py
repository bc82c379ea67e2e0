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
