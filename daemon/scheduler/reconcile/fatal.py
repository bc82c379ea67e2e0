"""Delays work that seems to crash the nodes on which it is placed; the wait grows with each loss. Pure.

Theory: if a driver crashes its agent while it starts a task, the replacement crashes the next node, and so on. Other
failures of machines do not depend on what was just placed there. So an allocation is held back if it was lost twice in
a row before any of its tasks had started. It keeps its place meanwhile. It is never given up, because two machines can
fail by chance. A changed job is tried at once.
"""

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.scheduler.reconcile.facts import GroupFacts
from daemon.scheduler.reconcile.reschedule import WINDOW_NS

#: least time between the placements before and after the second loss in a row; it doubles with each further loss.
FIRST_WAIT_NS = 60 * NS_PER_S
LONGEST_WAIT_NS = 3600 * NS_PER_S


def hold_back(at: GroupFacts) -> list[tuple[int, Allocation]]:
    """Move what must wait from `lost` to `untainted`. Returns what needs an evaluation, and when."""
    sets, input_ = at.sets, at.job.input
    released: list[Allocation] = []
    later: list[tuple[int, Allocation]] = []
    for alloc in sets.lost:
        due_ns = alloc.create_time_ns + wait_ns(input_.losses.get(alloc.id, 0))
        asked = bool(alloc.followup_eval_id) and alloc.followup_eval_id == input_.evaluation.id
        if asked or at.job.outdated(alloc) or due_ns - input_.now_ns <= WINDOW_NS:
            released.append(alloc)
            continue
        sets.untainted.append(alloc)
        if not alloc.followup_eval_id:
            later.append((due_ns, alloc))
    sets.lost = released
    return later


def wait_ns(losses: int) -> int:
    """Least time between two placements, after this many losses in a row."""
    return min(FIRST_WAIT_NS << min(losses - 2, 10), LONGEST_WAIT_NS) if losses > 1 else 0
