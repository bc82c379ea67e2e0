"""Broker: decides which evaluation is handed out next, and delivers it again if no answer comes. Pure.

Theory: an evaluation is in one of these places: waiting (not due yet), pending (another one of its job is first),
ready, outstanding (handed out with a token) or failed (delivered too often). At most one evaluation per job is ready,
outstanding or failed, so two workers never decide about the same job. When it is done, only the best of the job's
pending evaluations is kept, and the others are canceled. Those with a start time are also kept, because allocations
refer to them by id. Delivery is at least once: an evaluation that is not acknowledged in time is delivered again, each
time after a longer delay.

A blocked evaluation is here because scarce room has become free. If it ran at the same time as one of another priority,
chance would decide who gets that room. So the lower one waits for the outcome of the higher one.

Invariants (`check_invariants`): each known evaluation is in one place; the evaluation in a job's slot is not pending.

Not here: storage. The leader fills the broker from the state, and empties it when it loses leadership. Times are from
the leader's clock in ns, which is monotonic during one leadership.
"""

import heapq
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

import msgspec

from daemon.model.base import NS_PER_S
from daemon.model.enums import EvalStatus
from daemon.model.errors import Conflict, NotFound, check
from daemon.model.scheduling.evaluation import Evaluation

JobKey = tuple[str, str]

_NACK_TIMEOUT_NS = 60 * NS_PER_S
_DELIVERY_LIMIT = 3
_FIRST_NACK_DELAY_NS = 1 * NS_PER_S
_LATER_NACK_DELAY_NS = 20 * NS_PER_S
#: the longest wait for higher priorities: on a busy cluster, a job that never fits is evaluated all the time.
_YIELD_NS = 1 * NS_PER_S


class _Entry(msgspec.Struct):
    evaluation: Evaluation
    place: str
    since_ns: int
    deliveries: int = 0
    token: str = ""
    #: the evaluation was enqueued again while it was outstanding: what to queue after the ack.
    again: Evaluation | None = None
    stamp: int = 0


@dataclass(frozen=True)
class BrokerStats:
    """Number of evaluations in each place, and of ready ones by type."""

    ready: int = 0
    outstanding: int = 0
    pending: int = 0
    waiting: int = 0
    failed: int = 0
    cancelable: int = 0
    by_type: dict[str, int] = field(default_factory=dict)


class Broker:
    """Owned by the leader. Methods get the current time as an argument; none of them blocks."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        self._slots: dict[JobKey, str] = {}
        self._pending: dict[JobKey, list[str]] = {}
        self._ready: dict[str, list[tuple[int, int, int, str]]] = {}
        #: (due, stamp, id) of waiting and outstanding evaluations; an entry is stale when the evaluation has a new
        #: stamp.
        self._timers: list[tuple[int, int, str]] = []
        self._failed: list[str] = []
        self._cancelable: list[Evaluation] = []
        self._stamps = 0
        #: number of evaluations in each place, and of ready ones by type.
        self._places: Counter[str] = Counter()
        self._ready_of: Counter[str] = Counter()
        #: id -> priority of the outstanding evaluations, and of the blocked ones among them.
        self._running: dict[str, int] = {}
        self._running_blocked: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._entries)

    # -- in ----------------------------------------------------------------------------------------

    def enqueue(self, evaluation: Evaluation, now_ns: int) -> None:
        """Add an evaluation. A known one is not changed."""
        if evaluation.id in self._entries:
            return
        entry = self._entries[evaluation.id] = _Entry(evaluation, "", max(now_ns, evaluation.wait_until_ns))
        if evaluation.wait_until_ns > now_ns:
            self._wait(entry, evaluation.wait_until_ns)
        else:
            self._make_ready(entry)

    def requeue(self, evaluation: Evaluation, token: str) -> None:
        """Queue an evaluation again that the caller holds. This happens after its ack; a nack cancels it.

        Raises: NotFound, Conflict, as `ack` does.
        """
        self._held(evaluation.id, token).again = evaluation

    def remove(self, eval_id: str) -> bool:
        """Forget an evaluation that is not outstanding. Returns False when it is unknown or outstanding."""
        entry = self._entries.get(eval_id)
        if entry is None or entry.place == "outstanding":
            return False
        if entry.place == "pending":
            self._pending[_job(entry.evaluation)].remove(eval_id)
        elif entry.place == "failed":
            self._failed.remove(eval_id)
        held = self._slots.get(_job(entry.evaluation)) == eval_id
        self._forget(entry)
        if held:
            self._free_slot(_job(entry.evaluation))
        return True

    # -- out ---------------------------------------------------------------------------------------

    def dequeue(
        self, types: Iterable[str], now_ns: int, *, fresh_only: bool = False
    ) -> tuple[Evaluation, str] | None:
        """Hand out the best ready evaluation of these types, with its token.

        `fresh_only`: return None if that evaluation was delivered before.
        """
        best: tuple[int, int, int, str] | None = None
        queue: list[tuple[int, int, int, str]] | None = None
        for kind in types:
            heap = self._ready.get(kind)
            if heap:
                self._drop_stale(heap)
            if heap and (best is None or heap[0] < best):
                best, queue = heap[0], heap
        if best is None or queue is None or (fresh_only and self._entries[best[3]].deliveries):
            return None
        entry = self._entries[best[3]]
        rivals = self._running if entry.evaluation.status == EvalStatus.BLOCKED else self._running_blocked
        if (
            rivals
            and now_ns < entry.since_ns + _YIELD_NS
            and max(rivals.values()) > entry.evaluation.priority
        ):
            return None
        heapq.heappop(queue)
        self._put(entry, "outstanding")
        entry.deliveries += 1
        self._stamps += 1
        entry.token = f"t-{self._stamps}"
        self._arm(entry, now_ns + _NACK_TIMEOUT_NS)
        return entry.evaluation, entry.token

    def ack(self, eval_id: str, token: str, now_ns: int) -> None:
        """Mark an evaluation as done. The best pending one of its job follows, and the others are canceled.

        Raises: NotFound when the evaluation is not outstanding, Conflict when it was delivered again with another
        token.
        """
        entry = self._held(eval_id, token)
        key = _job(entry.evaluation)
        self._forget(entry)
        self._free_slot(key)
        if entry.again is not None:
            self.enqueue(entry.again, now_ns)

    def nack(self, eval_id: str, token: str, now_ns: int) -> None:
        """Deliver an evaluation again that is not done, each time after a longer delay, up to the limit.

        Raises: the same as `ack`.
        """
        self._return(self._held(eval_id, token), now_ns)

    def drain_failed(self) -> list[Evaluation]:
        """Evaluations that were delivered too often. The caller must store them as failed. Frees their jobs' slots."""
        failed = [self._entries[eval_id] for eval_id in self._failed]
        self._failed.clear()
        for entry in failed:
            key = _job(entry.evaluation)
            self._forget(entry)
            self._free_slot(key)
        return [entry.evaluation for entry in failed]

    def drain_cancelable(self, most: int = 728) -> list[Evaluation]:
        """Evaluations that others have made unnecessary. The caller must store them as canceled."""
        drained, self._cancelable = self._cancelable[:most], self._cancelable[most:]
        return drained

    def flush(self) -> None:
        """Forget everything, after the loss of leadership."""
        self.__init__()  # type: ignore[misc]

    # -- while it is held --------------------------------------------------------------------------

    def outstanding(self, eval_id: str) -> str | None:
        """The token of an outstanding evaluation; None when it is not outstanding."""
        entry = self._entries.get(eval_id)
        return entry.token if entry and entry.place == "outstanding" else None

    def touch(self, eval_id: str, token: str, now_ns: int) -> None:
        """Restart the evaluation's timer, because there is progress. Raises: the same as `ack`."""
        self._arm(self._held(eval_id, token), now_ns + _NACK_TIMEOUT_NS)

    def pause(self, eval_id: str, token: str) -> None:
        """Stop the evaluation's timer while its plan waits. `touch` starts it again. Raises: the same as `ack`."""
        self._held(eval_id, token).stamp = 0

    # -- time --------------------------------------------------------------------------------------

    def tick(self, now_ns: int) -> None:
        """Process everything that is due: waits that end, and evaluations that were not acknowledged in time."""
        while self._timers and self._timers[0][0] <= now_ns:
            _, stamp, eval_id = heapq.heappop(self._timers)
            entry = self._entries.get(eval_id)
            if entry is None or entry.stamp != stamp:
                continue
            if entry.place == "outstanding":
                self._return(entry, now_ns)
            else:
                self._make_ready(entry)

    # -- reading -----------------------------------------------------------------------------------

    def deliveries(self, eval_id: str) -> int:
        """How often an evaluation was delivered; 0 for an unknown one."""
        entry = self._entries.get(eval_id)
        return entry.deliveries if entry is not None else 0

    @property
    def ready_about(self) -> int:
        """The approximate number of ready evaluations; removed ones may still be counted."""
        return sum(map(len, self._ready.values()))

    @property
    def unfinished(self) -> int:
        """The number of evaluations, without those that wait for their start time and those that failed."""
        places = self._places
        return places["ready"] + places["pending"] + places["outstanding"]

    def stats(self) -> BrokerStats:
        """Counts for users and metrics."""
        places = self._places
        return BrokerStats(
            ready=places["ready"],
            outstanding=places["outstanding"],
            pending=places["pending"],
            waiting=places["waiting"],
            failed=places["failed"],
            cancelable=len(self._cancelable),
            by_type={kind: count for kind, count in sorted(self._ready_of.items()) if count},
        )

    def check_invariants(self) -> None:
        """Raises: InvariantBroken."""
        for key, eval_id in self._slots.items():
            entry = self._entries.get(eval_id)
            check(entry is not None, "a job's slot is held by nobody known", job=key, eval_id=eval_id)
            check(
                entry is None or entry.place != "pending",
                "a pending evaluation holds its job's slot",
                job=key,
            )
        found = Counter(entry.place for entry in self._entries.values())
        known = {place: count for place, count in self._places.items() if place and count}
        check(known == found, "the counts of places are wrong", known=known, found=dict(found))
        for entry in self._entries.values():
            key = _job(entry.evaluation)
            if entry.place in ("ready", "outstanding", "failed"):
                check(self._slots.get(key) == entry.evaluation.id, "one without the slot of its job", job=key)
            if entry.place == "pending":
                check(key in self._slots, "pending although the job's slot is free", job=key)

    # -- inside ------------------------------------------------------------------------------------

    def _held(self, eval_id: str, token: str) -> _Entry:
        entry = self._entries.get(eval_id)
        if entry is None or entry.place != "outstanding":
            raise NotFound(
                f"evaluation {eval_id} is not handed out; its time may have run out", eval_id=eval_id
            )
        if entry.token != token:
            raise Conflict(f"evaluation {eval_id} is handed out under another token by now", eval_id=eval_id)
        return entry

    def _put(self, entry: _Entry, place: str) -> None:
        """Move an entry from one place to another; "": out of the broker."""
        before, entry.place = entry.place, place
        self._places[before] -= 1
        self._places[place] += 1
        evaluation = entry.evaluation
        if before == "outstanding":
            del self._running[evaluation.id]
            self._running_blocked.pop(evaluation.id, None)
        elif place == "outstanding":
            self._running[evaluation.id] = evaluation.priority
            if evaluation.status == EvalStatus.BLOCKED:
                self._running_blocked[evaluation.id] = evaluation.priority
        if before == "ready":
            self._ready_of[evaluation.type] -= 1
        elif place == "ready":
            self._ready_of[evaluation.type] += 1

    def _make_ready(self, entry: _Entry) -> None:
        evaluation = entry.evaluation
        key = _job(evaluation)
        entry.stamp = 0
        holder = self._slots.setdefault(key, evaluation.id)
        if holder != evaluation.id:
            self._put(entry, "pending")
            self._pending.setdefault(key, []).append(evaluation.id)
            return
        self._put(entry, "ready")
        self._stamps += 1
        heap = self._ready.setdefault(evaluation.type, [])
        heapq.heappush(heap, (-evaluation.priority, evaluation.queue_index, self._stamps, evaluation.id))

    def _return(self, entry: _Entry, now_ns: int) -> None:
        entry.token = ""
        entry.again = None
        if entry.deliveries >= _DELIVERY_LIMIT:
            self._put(entry, "failed")
            entry.stamp = 0
            self._failed.append(entry.evaluation.id)
        elif entry.deliveries == 1:
            self._wait(entry, now_ns + _FIRST_NACK_DELAY_NS)
        else:
            self._wait(entry, now_ns + (entry.deliveries - 1) * _LATER_NACK_DELAY_NS)

    def _wait(self, entry: _Entry, until_ns: int) -> None:
        self._put(entry, "waiting")
        self._arm(entry, until_ns)

    def _arm(self, entry: _Entry, due_ns: int) -> None:
        self._stamps += 1
        entry.stamp = self._stamps
        heapq.heappush(self._timers, (due_ns, self._stamps, entry.evaluation.id))

    def _forget(self, entry: _Entry) -> None:
        del self._entries[entry.evaluation.id]
        self._put(entry, "")
        key = _job(entry.evaluation)
        if self._slots.get(key) == entry.evaluation.id:
            del self._slots[key]

    def _free_slot(self, key: JobKey) -> None:
        """Choose the job's next evaluation: highest priority first, then the newest."""
        waiting = [self._entries[eval_id] for eval_id in self._pending.pop(key, ())]
        if not waiting:
            return
        best = max(
            waiting,
            key=lambda e: (e.evaluation.priority, e.evaluation.modify_index, e.evaluation.create_index),
        )
        if any(entry.evaluation.node_id != best.evaluation.node_id for entry in waiting):
            # an evaluation of a single node cannot replace those of other nodes, so it must check all nodes
            best.evaluation = msgspec.structs.replace(best.evaluation, node_id="")
        for entry in waiting:
            if entry is best:
                continue
            if entry.evaluation.wait_until_ns:
                self._pending.setdefault(key, []).append(entry.evaluation.id)
                continue
            self._forget(entry)
            self._cancelable.append(entry.evaluation)
        self._make_ready(best)

    def _drop_stale(self, heap: list[tuple[int, int, int, str]] | None) -> None:
        """Remove entries from the top of the heap whose evaluation is not ready any more."""
        while heap:
            entry = self._entries.get(heap[0][3])
            if entry is not None and entry.place == "ready":
                return
            heapq.heappop(heap)


def _job(evaluation: Evaluation) -> JobKey:
    return (evaluation.namespace, evaluation.job_id)
