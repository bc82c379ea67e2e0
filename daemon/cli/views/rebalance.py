"""`operator rebalance`: a plan, and the progress of a rebalance. Pure."""

from collections.abc import Sequence

from msgspec.structs import astuple

from daemon.api.rebalance import RebalanceResponse
from daemon.cli.terminal.text import (
    Cell,
    Report,
    Styled,
    clean,
    first_of,
    many,
    pairs,
    section,
    short,
    status,
    table,
)
from daemon.model.scheduling.rebalance import NodeLoad, Rebalance, RebalancePlan

#: rows of a table without -verbose.
_SHOWN = 20


def plan(found: RebalancePlan, *, verbose: bool) -> Report:
    """The nodes before and after, the moves, and what cannot move."""
    nodes = found.nodes
    if len(nodes) > _SHOWN and not verbose:
        nodes = tuple(sorted(nodes, key=lambda each: -abs(each.after.allocations - each.before.allocations)))
    lines = _table(("ID", "Node", "CPU", "Memory", "Allocations"), [_node(each) for each in nodes], verbose)
    moves = [(each.name, each.namespace, each.from_name, each.to_name, each.reason) for each in found.moves]
    lines += section("Moves", _table(("Allocation", "Namespace", "From", "To", "Reason"), moves, verbose))
    lines += section("Allocations that cannot move", _counts(found.staying))
    lines += ["", f"The plan has {many(len(moves), 'move')}." if moves else "There is nothing to move."]
    if found.is_partial:
        lines.append("The planner has reached a limit; another run, or a higher -max-moves, may move more.")
    if alone := [clean(each.name) for each in found.moves if each.interrupts]:
        text = f"Without start-first, these single instances are down while they move: {first_of(alone, 5)}."
        lines.append(Styled(text, "yellow"))
    return lines


def _node(node: NodeLoad) -> list[str]:
    figures = zip(astuple(node.before), astuple(node.after), ("%", "%", ""), strict=True)
    return [
        short(node.id),
        node.name,
        *(f"{old}{unit}" + f" -> {new}{unit}" * (old != new) for old, new, unit in figures),
    ]


def _table(header: Sequence[str], rows: Sequence[Sequence[str]], verbose: bool) -> Report:
    if verbose or len(rows) <= _SHOWN:
        return table(header, rows) if rows else []
    return [*table(header, rows[:_SHOWN]), f"... and {len(rows) - _SHOWN} more; -verbose shows all"]


def _counts(counts: dict[str, int]) -> Report:
    return pairs((clean(reason), str(count)) for reason, count in sorted(counts.items()))


def progress(row: Rebalance) -> str:
    """The counts of moves in one line."""
    return (
        f"{row.moved} of {row.total} moved, {len(row.begun)} in progress, {sum(row.skipped.values())} skipped"
    )


def current(response: RebalanceResponse) -> Report:
    """The current or last rebalance, and the automatic setting."""
    row, budget = response.rebalance, response.moves_per_hour
    facts: list[tuple[str, Cell]] = [("Status", status(row.status) if row else "no rebalance has run")]
    if row is not None:
        facts += [("Description", row.description)] * bool(row.description)
        facts += [
            ("Started", "automatically" if row.is_automatic else "by an operator"),
            ("Moves", progress(row)),
        ]
    facts.append(("Automatic", f"at most {many(budget, 'move')} an hour" if budget else "off"))
    facts += [("Paused", response.paused)] * bool(response.paused)
    return pairs(facts) + section("Skipped moves", _counts(row.skipped if row else {}))
