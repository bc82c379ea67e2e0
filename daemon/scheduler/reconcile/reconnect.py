"""Decides between allocations whose node is back and their replacements. Pure.

Theory: exactly one of an original and its replacement stays. An original that has failed, was asked to move, or is of
an older version stops. Otherwise the group's `reconcile` setting decides; without a `disconnect` block that is
best_score. Unless the setting is keep_replacement, a running original never stops for a replacement of the same version
that does not run yet. The original wins a tie. If it stays, the mark that it was away is removed, so that this decision
is made once.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.stops import StopReason


@dataclass
class Settled:
    """Which originals stay, and what stops: (allocation, reason)."""

    kept: list[Allocation] = field(default_factory=list)
    stops: list[tuple[Allocation, StopReason]] = field(default_factory=list)


def settle(
    group: TaskGroup,
    job: Job,
    back: Iterable[Allocation],
    everything: Iterable[Allocation],
    *,
    batch: bool,
) -> Settled:
    """Decide for each original that is back. `everything`: all allocations of the group."""
    by_id = {alloc.id: alloc for alloc in everything}
    settled = Settled()
    for original in sorted(back, key=lambda alloc: (alloc.index, alloc.id)):
        why = _unfit(original, job, batch=batch)
        if why:
            settled.stops.append((original, why))
            continue
        rivals = _replacements(original, by_id)
        winner = original
        for rival in rivals:
            if _replacement_wins(group, original, rival):
                winner = rival
        if winner is original:
            settled.kept.append(original)
            settled.stops.extend((rival, StopReason.ORIGINAL_RECONNECTED) for rival in rivals)
        else:
            settled.stops.append((original, StopReason.REPLACEMENT_KEPT))
    return settled


def _unfit(original: Allocation, job: Job, *, batch: bool) -> StopReason | None:
    """Why it cannot stay, whatever its replacement is; None if it can."""
    if original.client_status == ClientStatus.FAILED:
        return StopReason.RECONNECTED_FAILED
    if original.client_terminal and not batch:
        return StopReason.REPLACEMENT_KEPT
    if original.job_version != job.version or original.desired_transition.migrate:
        return StopReason.RECONNECTED_OUTDATED
    return None


def _replacements(original: Allocation, by_id: dict[str, Allocation]) -> list[Allocation]:
    """The replacements of the original that have not ended, direct and indirect ones."""
    found: list[Allocation] = []
    seen = {original.id}
    here = by_id.get(original.next_allocation)
    while here is not None and here.id not in seen:
        seen.add(here.id)
        if not here.terminal:
            found.append(here)
        here = by_id.get(here.next_allocation)
    return found


def _replacement_wins(group: TaskGroup, original: Allocation, rival: Allocation) -> bool:
    if rival.job_version > original.job_version:
        return True
    if original.client_status == ClientStatus.COMPLETE:
        return False
    strategy = group.disconnect.reconcile if group.disconnect is not None else "best_score"
    if strategy == "keep_original":
        return False
    if strategy == "keep_replacement":
        return True
    if original.client_status == ClientStatus.RUNNING and rival.client_status != ClientStatus.RUNNING:
        return False
    if strategy == "longest_running":
        mine, theirs = _started_ns(group, original), _started_ns(group, rival)
        if mine and theirs and mine != theirs:
            return theirs < mine
    return _score(rival) > _score(original)


def _started_ns(group: TaskGroup, alloc: Allocation) -> int:
    """When its leader, or else its first task, started; 0: not yet."""
    leader = next((task.name for task in group.tasks if task.leader), None)
    if leader is not None and leader in alloc.task_states:
        return alloc.task_states[leader].started_at_ns
    starts = [state.started_at_ns for state in alloc.task_states.values() if state.started_at_ns]
    return min(starts, default=0)


def _score(alloc: Allocation) -> float:
    """The normalised score of its node when it was placed."""
    scores = alloc.metrics.score_meta_data if alloc.metrics is not None else ()
    return next((score.norm_score for score in scores if score.node_id == alloc.node_id), 0.0)
