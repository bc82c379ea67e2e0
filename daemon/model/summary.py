"""JobSummary: for each group of a job, how many allocations are in which state. Pure.

Theory: the counts are updated when changes are applied, so a list of jobs reads no allocations. Ended allocations stay
in the counts after they were garbage-collected, because people expect a history.
"""

from daemon.model.base import Wire


class GroupSummary(Wire, frozen=True):
    """Counts of one group. `queued`: allocations that the last evaluation could not place."""

    queued: int = 0
    complete: int = 0
    failed: int = 0
    running: int = 0
    starting: int = 0
    lost: int = 0
    unknown: int = 0


class JobSummary(Wire, frozen=True, kw_only=True):
    """Counts of one job, by group."""

    job_id: str
    namespace: str = "default"
    summary: dict[str, GroupSummary] = {}
    create_index: int = 0
    modify_index: int = 0


class LaunchCounts(Wire, frozen=True, kw_only=True):
    """The launches that the servers still have, by their latest outcome. Garbage collected ones do not count."""

    queued: int = 0
    running: int = 0
    complete: int = 0
    failed: int = 0
    stopped: int = 0


LAUNCH_OUTCOMES = LaunchCounts.__struct_fields__
