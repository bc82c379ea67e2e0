"""Delays the replacement of a system job's allocations on a node where they keep failing. Pure.

Theory: a system job has no reschedule policy, and its replacements carry no history. So the delay follows from the
node's recent failures. The first one is replaced at once, and a new version of the job forgets them all.
"""

from collections.abc import Iterable, Iterator

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.scheduler.reconcile.reschedule import WINDOW_NS, fail_time_ns

_FIRST_DELAY_NS = 5 * NS_PER_S
_MAX_DELAY_NS = 120 * NS_PER_S
#: earlier failures do not count.
_MEMORY_NS = 1800 * NS_PER_S


def delayed_failures(
    job: Job, allocs: Iterable[Allocation], now_ns: int, eval_id: str
) -> Iterator[tuple[int, Allocation]]:
    """For each node that must still wait: until when, and its last failure. `allocs`: those of one group."""
    by_node: dict[str, list[Allocation]] = {}
    for alloc in allocs:
        # beside canaries, even new allocations have the previous spec
        is_current = alloc.job_spec_index == job.job_modify_index or alloc.create_index > job.job_modify_index
        if alloc.client_status is ClientStatus.FAILED and is_current:
            by_node.setdefault(alloc.node_id, []).append(alloc)
    for failures in by_node.values():
        last = max(failures, key=fail_time_ns)
        failed_ns = fail_time_ns(last)
        recent = sum(failed_ns - fail_time_ns(alloc) < _MEMORY_NS for alloc in failures)
        if recent < 2 or last.desired_transition.force_reschedule or last.followup_eval_id == eval_id:
            continue
        due_ns = failed_ns + min(_MAX_DELAY_NS, _FIRST_DELAY_NS * 2 ** (recent - 2))
        if due_ns - now_ns > WINDOW_NS:
            yield due_ns, last
