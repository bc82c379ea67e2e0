"""BlockedEvals: evaluations that wait for room, and the events that wake them. Pure.

Theory: an evaluation that failed to place something has recorded which computed classes are infeasible for it. When a
class gains room, it wakes all evaluations that did not record it as infeasible. So a new class wakes them too. Any
class wakes `escaped` evaluations. The log index of each wake-up is remembered: if an evaluation was decided on a state
older than a wake-up that concerns it, it goes back to the broker at once. Only one evaluation is kept per job, the
newer one. Evaluations of system jobs for a single node are kept per node. An evaluation that has reached a quota is
woken when that quota may have more room; if nothing else has failed, no class wakes it.
"""

from dataclasses import dataclass

from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.scheduling.evaluation import Evaluation

#: interval at which evaluations are retried that are blocked because their plans kept failing.
RETRY_NS = 60 * NS_PER_S
#: wake-ups are forgotten after FORGET_NS; PRUNE_NS is the interval of that cleanup.
PRUNE_NS = 300 * NS_PER_S
FORGET_NS = 900 * NS_PER_S

JobKey = tuple[str, str]


@dataclass(frozen=True)
class BlockedStats:
    """The numbers of blocked evaluations."""

    captured: int = 0
    escaped: int = 0
    nodes: int = 0
    cancelable: int = 0


class BlockedEvals:
    """Owned by the leader. Methods that wake evaluations return them in the order in which they were blocked."""

    def __init__(self) -> None:
        self._blocked: dict[str, Evaluation] = {}
        #: job -> the node for which an evaluation waits ("": any) -> its id.
        self._by_job: dict[JobKey, dict[str, str]] = {}
        #: node -> ids of evaluations that wait for it. `_deaf`: class -> number of other evaluations that it does not
        #: wake.
        self._by_node: dict[str, dict[str, None]] = {}
        self._deaf: dict[str, int] = {}
        self._hearing = 0
        #: quota -> ids of evaluations that wait for it.
        self._by_quota: dict[str, dict[str, None]] = {}
        #: "class C", "node N" or "quota Q" -> (index, time) of its last wake-up.
        self._woken: dict[str, tuple[int, int]] = {}
        self._cancelable: list[Evaluation] = []
        self._retry_at_ns = 0
        self._prune_at_ns = 0

    def block(self, evaluation: Evaluation) -> list[Evaluation]:
        """Keep an evaluation until something wakes it. Returns it at once if it missed its wake-up.

        If its plans were refused too often, it has already seen the latest state. It then always waits for the next
        retry.
        """
        if evaluation.id in self._blocked:
            return []
        key = _key(evaluation)
        other = self._blocked.get(self._by_job.get(key, {}).get(evaluation.node_id, ""))
        if other is not None:
            if _age(evaluation) < _age(other):
                self._cancelable.append(evaluation)
                return []
            self._forget(other)
            self._cancelable.append(other)
        if evaluation.triggered_by != Trigger.MAX_PLAN_ATTEMPTS and self._missed(evaluation):
            return [evaluation]
        self._blocked[evaluation.id] = evaluation
        self._by_job.setdefault(key, {})[evaluation.node_id] = evaluation.id
        self._index(evaluation, 1)
        return []

    def unblock_class(self, computed_class: str, index: int, now_ns: int) -> list[Evaluation]:
        """Wake evaluations because nodes of this class have gained room, at that index of the log."""
        self._woken[f"class {computed_class}"] = (index, now_ns)
        if self._deaf.get(computed_class, 0) == self._hearing:
            # the usual case on a busy cluster: all waiting evaluations recorded this class as infeasible.
            return []
        return self._wake([e for e in self._blocked.values() if _hears_class(e, computed_class)])

    def unblock_node(self, node_id: str, index: int, now_ns: int) -> list[Evaluation]:
        """Wake evaluations that wait for this node, because it has changed or gained room."""
        self._woken[f"node {node_id}"] = (index, now_ns)
        return self._wake([self._blocked[eval_id] for eval_id in self._by_node.get(node_id, ())])

    def unblock_quota(self, name: str, index: int, now_ns: int) -> list[Evaluation]:
        """Wake evaluations that wait for this quota, because it has changed or gained room."""
        self._woken[f"quota {name}"] = (index, now_ns)
        return self._wake([self._blocked[eval_id] for eval_id in self._by_quota.get(name, ())])

    def unblock_all(self) -> list[Evaluation]:
        """Wake every evaluation, because earlier wake-ups are unknown."""
        return self._wake(list(self._blocked.values()))

    def untrack(self, namespace: str, job_id: str, node_id: str = "") -> list[Evaluation]:
        """Forget the job's blocked evaluations, because a later one succeeded or the job is gone.

        Returns them, to be canceled. With `node_id`, only those that wait for that node: the later evaluation checked
        no other.
        """
        of_job = self._by_job.get((namespace, job_id), {})
        return self._wake([self._blocked[id_] for node, id_ in of_job.items() if node_id in ("", node)])

    def tick(self, now_ns: int) -> list[Evaluation]:
        """Wake, once a minute, the evaluations that are blocked because their plans kept failing."""
        if now_ns >= self._prune_at_ns:
            self._prune_at_ns = now_ns + PRUNE_NS
            self._woken = {key: at for key, at in self._woken.items() if now_ns - at[1] <= FORGET_NS}
        if now_ns < self._retry_at_ns:
            return []
        first = self._retry_at_ns == 0
        self._retry_at_ns = now_ns + RETRY_NS
        if first:
            return []
        return self._wake([e for e in self._blocked.values() if e.triggered_by == Trigger.MAX_PLAN_ATTEMPTS])

    def drain_cancelable(self) -> list[Evaluation]:
        """Evaluations that newer ones of the same job have replaced. The caller must store them as canceled."""
        drained, self._cancelable = self._cancelable, []
        return drained

    def tracked(self, eval_id: str) -> bool:
        """True while the evaluation is blocked here."""
        return eval_id in self._blocked

    def flush(self) -> None:
        """Forget everything, after the loss of leadership."""
        self.__init__()  # type: ignore[misc]

    def stats(self, parked: int = 0) -> BlockedStats:
        """Counts for users and metrics. `parked`: those that wait behind an equal launch instead of here."""
        kept = self._blocked.values()
        return BlockedStats(
            captured=parked + sum(1 for e in kept if not e.node_id and not e.escaped_computed_class),
            escaped=sum(1 for e in kept if not e.node_id and e.escaped_computed_class),
            nodes=sum(1 for e in kept if e.node_id),
            cancelable=len(self._cancelable),
        )

    def _wake(self, evaluations: list[Evaluation]) -> list[Evaluation]:
        for evaluation in evaluations:
            self._forget(evaluation)
        return evaluations

    def _forget(self, evaluation: Evaluation) -> None:
        del self._blocked[evaluation.id]
        of_job = self._by_job[_key(evaluation)]
        del of_job[evaluation.node_id]
        if not of_job:
            del self._by_job[_key(evaluation)]
        self._index(evaluation, -1)

    def _index(self, evaluation: Evaluation, sign: int) -> None:
        if evaluation.quota_limit_reached:
            _note(self._by_quota, evaluation.quota_limit_reached, evaluation.id, sign)
        if evaluation.node_id:
            _note(self._by_node, evaluation.node_id, evaluation.id, sign)
            return
        if evaluation.needs_no_node:
            return
        self._hearing += sign
        if evaluation.escaped_computed_class:
            return
        for computed_class, eligible in evaluation.class_eligibility.items():
            if not eligible:
                count = self._deaf.get(computed_class, 0) + sign
                if count:
                    self._deaf[computed_class] = count
                else:
                    del self._deaf[computed_class]

    def _missed(self, evaluation: Evaluation) -> bool:
        """True when a wake-up that concerns the evaluation is newer than the state on which it was decided."""
        quota = evaluation.quota_limit_reached
        if quota and self._woken.get(f"quota {quota}", (0, 0))[0] > evaluation.snapshot_index:
            return True
        if evaluation.node_id:
            return self._woken.get(f"node {evaluation.node_id}", (0, 0))[0] > evaluation.snapshot_index
        return any(
            index > evaluation.snapshot_index and _hears_class(evaluation, key.removeprefix("class "))
            for key, (index, _) in self._woken.items()
            if key.startswith("class ")
        )


def _note(index: dict[str, dict[str, None]], key: str, eval_id: str, sign: int) -> None:
    """Add an evaluation to those that wait for the key, or remove it."""
    waiting = index.setdefault(key, {})
    if sign > 0:
        waiting[eval_id] = None
    else:
        del waiting[eval_id]
        if not waiting:
            del index[key]


def _key(evaluation: Evaluation) -> JobKey:
    return (evaluation.namespace, evaluation.job_id)


def _age(evaluation: Evaluation) -> int:
    return max(evaluation.create_index, evaluation.snapshot_index)


def _hears_class(evaluation: Evaluation, computed_class: str) -> bool:
    if evaluation.node_id or evaluation.needs_no_node:
        return False
    if evaluation.escaped_computed_class:
        return True
    return evaluation.class_eligibility.get(computed_class, True)
