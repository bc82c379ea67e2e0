"""Reports failing health checks to the user who follows a job. Pure.

Theory: the servers learn what a check returned only when healthy_deadline has passed, so the follower asks the nodes.
It asks about a few allocations only, because those of one group mostly fail in the same way.
"""

from collections.abc import Iterable

from daemon.api.allocs import CheckResult
from daemon.cli.following.watch import Line
from daemon.cli.terminal.text import clean
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.networking.service import check_title

#: allocations that are polled in one round, and the seconds between two rounds.
POLLED_MAX = 3
PERIOD_S = 2.0
#: results that are reported for one check; its output may differ every time.
REPORTS_MAX = 3
_VERBS = {"failure": "fails", "warning": "warns"}


class CheckWatch:
    """Follows the checks of one job version."""

    def __init__(self, job: Job, version: int) -> None:
        self._version = version
        self._groups = {group.name for group in job.task_groups if group.has_checks}
        self._next_s = 0.0
        #: (service, check) -> the results that have been reported.
        self._reported: dict[tuple[str, str], set[str]] = {}

    def due(self, now_s: float, allocs: Iterable[Allocation]) -> list[Allocation]:
        """The allocations to poll now: the oldest of each group that runs and has no health verdict yet."""
        if not self._groups or now_s < self._next_s:
            return []
        oldest: dict[str, Allocation] = {}
        for alloc in sorted(allocs, key=lambda each: each.create_index):
            is_judged = alloc.deployment_status is not None and alloc.deployment_status.healthy is not None
            is_current = alloc.job_version == self._version and alloc.task_group in self._groups
            if is_current and alloc.all_run and not alloc.terminal and not is_judged:
                oldest.setdefault(alloc.task_group, alloc)
        if oldest:
            self._next_s = now_s + PERIOD_S
        return list(oldest.values())[:POLLED_MAX]

    def step(self, alloc: Allocation, results: Iterable[CheckResult]) -> list[Line]:
        """A line for each failure or warning that has not been reported yet."""
        lines = []
        for result in results:
            code = f"HTTP status {result.status_code}" if result.status_code else ""
            got = ": ".join(filter(None, (code, " ".join(result.output.split())[:200])))
            reported = self._reported.setdefault((result.service, result.check), set())
            if result.status in _VERBS and got not in reported and len(reported) < REPORTS_MAX:
                reported.add(got)
                title = check_title(result.service, result.check)
                lines.append(
                    Line(clean(f'Allocation "{alloc.id[:8]}": {title} {_VERBS[result.status]}: {got}'))
                )
        return lines
