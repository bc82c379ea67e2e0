"""Siblings: keeps most blocked launches of a job out of the way while an equal, older one waits. Pure.

Theory: if one launch does not fit, neither does an equal one. So only the oldest is evaluated when room becomes free.
Each launch that leaves activates the next two, which fills any amount of room in a logarithmic number of rounds, and
wastes a constant number of evaluations for each placement. A queue always has an active launch.
"""

import heapq
from collections.abc import Hashable
from dataclasses import dataclass, field

from daemon.model.base import encode
from daemon.model.enums import JobType
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.state import State


def shape_of(state: State, evaluation: Evaluation) -> Hashable | None:
    """All that decides whether a launch fits. None: that also depends on which job it is, or on its allocations."""
    job = state.job(evaluation.namespace, evaluation.job_id)
    if job is None or not job.parent_id or job.type != JobType.BATCH or job.stop or job.has_dependencies:
        return None
    if not evaluation.failed_tg_allocs or any(group.has_storage for group in job.task_groups):
        return None
    if next(state.allocs_by_job(*job.key, brief=True), None) is not None:
        return None
    place = job.node_pool, job.datacenters, job.constraints, job.colocate, job.restricted, job.all_at_once
    return job.namespace, job.parent_id, job.priority, encode((place, job.task_groups))


@dataclass(slots=True)
class _Queue:
    shape: Hashable
    #: evaluation -> its age.
    active: dict[str, int] = field(default_factory=dict)
    parked: dict[str, Evaluation] = field(default_factory=dict)
    #: a heap of (age, evaluation), which may still have some that are no longer parked.
    order: list[tuple[int, str]] = field(default_factory=list)


class Siblings:
    """Owned by the leader."""

    def __init__(self) -> None:
        self._by_shape: dict[Hashable, _Queue] = {}
        self._by_eval: dict[str, _Queue] = {}

    def __len__(self) -> int:
        """The number of parked evaluations."""
        return sum(len(each.parked) for each in self._by_shape.values())

    def park(self, evaluation: Evaluation, shape: Hashable) -> bool:
        """Take a blocked evaluation. False: it is the oldest, and the caller must let it wait for room."""
        id_, age = evaluation.id, evaluation.queue_index
        queue = self._by_eval[id_] = self._by_eval.get(id_) or self._by_shape.setdefault(shape, _Queue(shape))
        queue.active.pop(id_, None)
        queue.parked.pop(id_, None)
        if not any(other <= age for other in queue.active.values()):
            queue.active[id_] = age
            return False
        queue.parked[id_] = evaluation
        heapq.heappush(queue.order, (age, id_))
        return True

    def ahead_of(self, eval_id: str) -> str:
        """An active evaluation that stands for a parked one; "" for any other."""
        queue = self._by_eval.get(eval_id)
        return next(iter(queue.active)) if queue is not None and eval_id in queue.parked else ""

    def leave(self, eval_id: str) -> list[Evaluation]:
        """An evaluation has ended, or no longer stands for the others. Returns those to evaluate now."""
        if (queue := self._by_eval.pop(eval_id, None)) is None:
            return []
        queue.parked.pop(eval_id, None)
        woken: list[Evaluation] = []
        count = 0 if queue.active.pop(eval_id, None) is None else 2
        while queue.order and len(woken) < count:
            age, id_ = heapq.heappop(queue.order)
            if id_ in queue.parked:
                queue.active[id_] = age
                woken.append(queue.parked.pop(id_))
        if not queue.active:
            del self._by_shape[queue.shape]
        return woken
