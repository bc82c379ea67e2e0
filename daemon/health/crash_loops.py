"""Finds an instance that keeps failing, although each failure is over before it would be reported. Pure."""

from collections import defaultdict
from itertools import pairwise

from daemon.health.deadlines import Deadlines
from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.job import Job
from daemon.state.state import State

#: so many failures of one instance within so many minutes are a loop.
FAILURES, PERIOD_MINUTES = 3, 15
_PERIOD_NS = PERIOD_MINUTES * 60 * NS_PER_S
#: a loop has ended after twice its longest interval without a failure, or after this time.
_QUIET_MAX_NS = 600 * NS_PER_S


def looping_instances(state: State, job: Job, deadlines: Deadlines) -> list[str]:
    """Their names. A new version of the job begins with a clean record."""
    row = state.table("failures").get(job.key)
    if row is None:
        return []
    times: defaultdict[str, list[int]] = defaultdict(list)
    for instance, time_ns in row.recent:
        if time_ns > job.submit_time_ns:
            times[instance].append(time_ns)
    return sorted(name for name in times if _is_looping(state, job, times[name][-FAILURES:], deadlines))


def _is_looping(state: State, job: Job, times: list[int], deadlines: Deadlines) -> bool:
    if len(times) < FAILURES or times[-1] - times[0] > _PERIOD_NS:
        return False
    quiet_ns = min(_QUIET_MAX_NS, 2 * max(later - earlier for earlier, later in pairwise(times)))
    # an instance cannot fail while it waits to be rescheduled, so that time proves nothing
    waits = (
        evaluation.wait_until_ns
        for evaluation in state.evals_by_job(*job.key)
        if evaluation.triggered_by is Trigger.ALLOC_RESCHEDULE
    )
    since_ns = max([times[-1], *(due_ns for due_ns in waits if due_ns <= deadlines.now_ns)])
    return not deadlines.has_passed(min(since_ns, times[-1] + _PERIOD_NS) + quiet_ns)
