"""RunQueue: launched jobs that wait, round-robin, before they enter the broker. Pure.

Theory: a launched job is a child of a periodic or parameterized job. Its first evaluation waits here until two
conditions are met: its parent has a free place (`max_running`; 0 means no limit), and the broker has fewer than
`window` such evaluations. Admission rotates between namespaces, and within a namespace between parents. For one parent,
the child with the highest priority is first, then the oldest. So a hundred thousand dispatches of one job neither fill
the broker nor delay other jobs. The queue stores nothing outside the state. A child that has not started has a pending
evaluation and no allocation, so after a restart it gets its old position in the queue again.

The limit of a purged parent is None. Its line keeps the last one; a new leader takes the number of children that run.

Invariants (`check_invariants`): a parent is in the round exactly when it has a waiting evaluation and a free place.
"""

import heapq
from dataclasses import dataclass, field

from daemon.model.errors import check
from daemon.model.scheduling.evaluation import Evaluation

JobKey = tuple[str, str]
#: the most launched jobs whose first evaluation is in the broker at the same time.
WINDOW = 256


@dataclass
class _Line:
    """The children of one parent. `waiting`: (-priority, create index, eval id); some entries may be stale."""

    limit: int = 1
    waiting: list[tuple[int, int, str]] = field(default_factory=list)
    begun: set[str] = field(default_factory=set)

    @property
    def has_place(self) -> bool:
        return not self.limit or len(self.begun) < self.limit


class RunQueue:
    """Owned by the leader, and filled from the state."""

    def __init__(self, window: int = WINDOW) -> None:
        self.window = window
        self._lines: dict[JobKey, _Line] = {}
        self._waiting: dict[str, tuple[Evaluation, JobKey]] = {}
        self._released: set[str] = set()
        #: namespace -> parents that may start a child; both are in round-robin order.
        self._round: dict[str, dict[JobKey, None]] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, evaluation: Evaluation, parent_id: str, limit: int | None) -> bool:
        """Add the evaluation of a child. Returns False when the child has started already, and need not wait."""
        key = (evaluation.namespace, parent_id)
        line = self._line(key, limit)
        if evaluation.job_id in line.begun:
            return False
        if evaluation.id not in self._waiting:
            self._waiting[evaluation.id] = (evaluation, key)
            heapq.heappush(line.waiting, (-evaluation.priority, evaluation.create_index, evaluation.id))
        self._settle(key, line)
        return True

    def begun(self, namespace: str, parent_id: str, child_id: str, limit: int | None) -> None:
        """Record a child that has started already, when the queue is filled from the state."""
        key = (namespace, parent_id)
        line = self._line(key, limit)
        line.begun.add(child_id)
        if limit is None:
            line.limit = len(line.begun)
        self._settle(key, line)

    def over(self, namespace: str, parent_id: str, child_id: str) -> None:
        """Free the place of a child that has ended, was stopped or deleted, and drop its waiting evaluations."""
        key = (namespace, parent_id)
        line = self._lines.get(key)
        if line is None:
            return
        line.begun.discard(child_id)
        self._settle(key, line)
        self._drop_empty(key, line)

    def limit(self, namespace: str, parent_id: str, limit: int) -> None:
        """Apply a changed max_running of the parent."""
        key = (namespace, parent_id)
        if key in self._lines:
            self._settle(key, self._line(key, limit))

    def settled(self, eval_id: str) -> None:
        """Forget an evaluation that has left the broker, or that ended while it waited."""
        self._released.discard(eval_id)
        held = self._waiting.pop(eval_id, None)
        if held is not None:
            key = held[1]
            self._settle(key, self._lines[key])

    def pull(self, eval_id: str) -> Evaluation | None:
        """Take an evaluation out of the queue early, because its job is being stopped."""
        held = self._waiting.get(eval_id)
        if held is None:
            return None
        self.settled(eval_id)
        return held[0]

    def take(self) -> list[Evaluation]:
        """The evaluations that are admitted now, for the broker."""
        taken: list[Evaluation] = []
        while self._round and len(self._released) < self.window:
            namespace, parents = next(iter(self._round.items()))
            key = next(iter(parents))
            line = self._lines[key]
            self._drop_stale(line)
            evaluation, _ = self._waiting.pop(heapq.heappop(line.waiting)[2])
            line.begun.add(evaluation.job_id)
            self._released.add(evaluation.id)
            taken.append(evaluation)
            del parents[key]
            del self._round[namespace]
            if parents:
                self._round[namespace] = parents
            self._settle(key, line)
        return taken

    def flush(self) -> None:
        """Forget everything, after the loss of leadership."""
        self.__init__(self.window)  # type: ignore[misc]

    def check_invariants(self) -> None:
        """Raises InvariantBroken."""
        for key, line in self._lines.items():
            waits = any(each[2] in self._waiting for each in line.waiting)
            in_round = key in self._round.get(key[0], ())
            check(
                in_round == (waits and line.has_place),
                "a parent is in the round when it may take a turn",
                key=key,
            )
            check(
                not line.limit or len(line.begun) <= line.limit or not in_round,
                "a full parent has no turn",
                key=key,
            )

    def _line(self, key: JobKey, limit: int | None) -> _Line:
        line = self._lines.get(key)
        if line is None:
            line = self._lines[key] = _Line()
        if limit is not None:
            line.limit = limit
        return line

    def _drop_stale(self, line: _Line) -> None:
        while line.waiting and line.waiting[0][2] not in self._waiting:
            heapq.heappop(line.waiting)

    def _settle(self, key: JobKey, line: _Line) -> None:
        """Put a parent at the end of the round, or remove it from the round."""
        self._drop_stale(line)
        if line.waiting and line.has_place:
            self._round.setdefault(key[0], {}).setdefault(key, None)
        elif key in (parents := self._round.get(key[0], {})):
            del parents[key]
            if not parents:
                del self._round[key[0]]

    def _drop_empty(self, key: JobKey, line: _Line) -> None:
        if not line.waiting and not line.begun:
            del self._lines[key]
