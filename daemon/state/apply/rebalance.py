"""Apply: the progress of a rebalance. An allocation has a `to_node` only while its move is in `begun`. Pure."""

from collections import Counter

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.policies import HOUR
from daemon.model.scheduling.rebalance import CANCELED, COMPLETE, FAILED, RUNNING, AutoRebalance, Rebalance
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import RebalanceAutoSet, RebalanceCancel, RebalanceStart, RebalanceStep


@applies(RebalanceStart)
def apply_start(draft: Draft, command: RebalanceStart) -> None:
    """Replace the last rebalance, if it has ended."""
    if (last := draft.tables.rebalance.get("")) is not None and last.moves:
        draft.changes.result = Conflict(
            "another rebalance is running; wait for it, or end it with `encamp operator rebalance -cancel`"
        )
        return
    moves = command.moves
    _put(
        draft,
        Rebalance(moves=moves, total=len(moves), is_automatic=command.is_automatic, create_index=draft.index),
    )


@applies(RebalanceStep)
def apply_step(draft: Draft, command: RebalanceStep) -> None:
    """Mark and unmark allocations, and count the moves."""
    row = draft.tables.rebalance.get("")
    if row is None or row.create_index != command.create_index:
        draft.drop("rebalance", "another one has replaced it")
        return
    begun = dict(row.begun)
    for move in command.begin if row.status == RUNNING else ():
        _mark(draft, move.alloc_id, move.node_id)
        begun[move.alloc_id] = draft.time_ns
    if row.is_automatic and (auto := draft.tables.auto_rebalance.get("")) is not None:
        recent = [each for each in auto.recent if each > draft.time_ns - HOUR]
        recent += [draft.time_ns] * (len(begun) - len(row.begun))
        draft.put(draft.tables.auto_rebalance, replace(auto, recent=tuple(recent)))
    for alloc_id in sorted(command.ended.keys() & begun.keys()):
        _mark(draft, alloc_id, "")
        del begun[alloc_id]
    reasons = Counter(command.ended[each.alloc_id] for each in row.moves if each.alloc_id in command.ended)
    moved = row.moved + reasons.pop("", 0)
    moves = tuple(each for each in row.moves if each.alloc_id not in command.ended)
    row = replace(row, moves=moves, begun=begun, moved=moved, skipped=dict(Counter(row.skipped) + reasons))
    if row.status == RUNNING and (command.failure or not moves):
        row = replace(row, status=FAILED if command.failure else COMPLETE, description=command.failure)
    _put(draft, row)
    draft.put_evals(command.evaluations)


@applies(RebalanceCancel)
def apply_cancel(draft: Draft, command: RebalanceCancel) -> None:
    """Cancel the running rebalance."""
    row = draft.tables.rebalance.get("")
    if row is None or row.status != RUNNING:
        draft.changes.result = Conflict("no rebalance is running, so there is nothing to cancel")
    else:
        _put(draft, replace(row, status=CANCELED))


@applies(RebalanceAutoSet)
def apply_auto(draft: Draft, command: RebalanceAutoSet) -> None:
    """The moves of the last hour still count."""
    auto = draft.tables.auto_rebalance.get("") or AutoRebalance()
    draft.put(draft.tables.auto_rebalance, replace(auto, moves_per_hour=command.moves_per_hour))


def _put(draft: Draft, row: Rebalance) -> None:
    draft.put(draft.tables.rebalance, replace(row, modify_time_ns=draft.time_ns))


def _mark(draft: Draft, alloc_id: str, node_id: str) -> None:
    if (before := draft.tables.allocs.bare(alloc_id)) is not None:
        asked = replace(before.desired_transition, to_node=node_id)
        draft.put_alloc(before, replace(before, desired_transition=asked, modify_index=draft.index))
