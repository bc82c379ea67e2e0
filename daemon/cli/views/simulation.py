"""`simulate`: the groups, the reasons, machines to add, the effect of a loss, and how full machines are. Pure."""

from collections.abc import Sequence
from textwrap import wrap

from daemon.cli.terminal.text import Cell, Report, Spans, Styled, clean, many, table, title
from daemon.cli.views import rebalance
from daemon.cli.views.plan import group_words
from daemon.simulate.report import GroupResult, Loss, Machines, Needed, NodeUse
from daemon.simulate.report import Report as Outcome

#: moved allocations that are shown without -verbose.
_MOVES_SHOWN = 20
_WIDTH = 80
_NAME_MAX = 18
_BAR = 16


def report(answer: Outcome, by: str, *, verbose: bool = False, blocks: bool = True) -> Report:
    """The whole output of `simulate`."""
    lines: Report = []
    if answer.groups:
        lines += [title("Placement"), *_groups(answer.groups, verbose), ""]
        lines += _needed(answer.needed)
    lines += [title(f"Occupancy by {by}")]
    lines += occupancy(answer.usage, blocks=blocks)
    if answer.loss is not None:
        lines += ["", *_loss(answer.loss, by, verbose, blocks)]
    if answer.rebalance is not None:
        lines += ["", title("Rebalance"), *rebalance.plan(answer.rebalance, verbose=verbose)]
    lines += ["", _verdict(answer)]
    return lines


def _verdict(answer: Outcome) -> Styled:
    if answer.fits:
        words = [
            "All allocations are placed, also after the loss."
            if answer.loss
            else "All allocations are placed."
        ]
        if later := sum(group.later for group in answer.groups):
            words.append(f"Not simulated: {many(later, 'allocation')} that would be placed later.")
        moves = answer.loss.moves if answer.loss is not None else ()
        if gone := sum(move.is_given_up for move in moves):
            words.append(f"Not replaced, as their jobs specify: {many(gone, 'allocation')}.")
        return Styled(" ".join(words), "yellow" if later or gone else "green")
    count = sum(group.missing for group in answer.groups)
    if answer.loss is not None:
        lost = sum(group.missing for group in answer.loss.groups)
        return Styled(
            f"Without a node: {many(count, 'allocation')} before the loss, {lost} after it.", "yellow"
        )
    return Styled(f"Without a node: {many(count, 'allocation')}.", "yellow")


def _groups(groups: Sequence[GroupResult], verbose: bool) -> Report:
    header = ("Job", "Group", "Type", "Wanted", "Placed", "Missing", "Nodes")
    rows: list[list[Cell]] = [
        [
            _cut(group.job_id, 20),
            _cut(group.group, 14),
            group.type,
            str(group.wanted),
            str(group.placed),
            Styled(str(group.missing), "red") if group.missing else "0",
            str(len({each.node_id for each in group.placements})),
        ]
        for group in groups
    ]
    lines = table(header, rows)
    for group in groups:
        lines += _group(group, verbose)
    return lines


def _group(group: GroupResult, verbose: bool) -> list[str]:
    lines: list[str] = []
    name = f"{clean(group.job_id)}/{clean(group.group)}"
    if group.missing:
        lines += ["", f"{name}: {group.missing} of {many(group.wanted, 'allocation')} could not be placed"]
        lines += [part for line in group.reasons for part in _wrapped(clean(line))]
    if group.later:
        lines += ["", f"{name}: {group.later} of {many(group.wanted, 'allocation')} would be placed later,"]
        lines += ["  when canaries are promoted, others have finished (max_running), or a delay is over"]
    if verbose:
        words = group_words(group.annotation)
        lines += ["", f"{name}: {words or 'no change'}"]
        lines += [
            f"  {clean(each.name)} on {clean(each.node_name)}{'' if each.fresh else ' (as before)'}"
            for each in group.placements
        ]
    return lines


def _needed(needed: Needed | None) -> Report:
    if needed is None:
        return []
    lines: Report = [title("Machines to add so that all of it fits")]
    lines += [f"{'  or ' if place else ''}{_machines(each)}" for place, each in enumerate(needed.options)]
    if needed.mix:
        lines.append(" and ".join(_machines(each) for each in needed.mix))
    if needed.never:
        lines.append("No known kind of machine would take:")
        lines += [f"  {clean(each)}" for each in needed.never]
    return [*lines, ""]


def _machines(machines: Machines) -> str:
    size = f"{machines.cpu} MHz, {machines.memory_mb} MB"
    return f"{machines.count} x {clean(machines.kind)} ({size} each)"


def _loss(loss: Loss, by: str, verbose: bool, blocks: bool) -> Report:
    nodes = many(len(loss.nodes), "node")
    lines: Report = [title(f"After losing {', '.join(map(clean, loss.lost))} ({nodes})")]
    moved = [move for move in loss.moves if move.to_name]
    stay = [move for move in loss.moves if not move.to_name]
    lines.append(f"{many(len(loss.moves), 'allocation')} lost there, {len(moved)} placed elsewhere.")
    shown = loss.moves if verbose else [*stay, *moved][:_MOVES_SHOWN]
    if shown:
        rows: list[list[Cell]] = [
            [
                _cut(move.name, 30),
                _cut(move.from_name, 14),
                _cut(move.to_name, 14) if move.to_name else Styled(move.note, "yellow"),
            ]
            for move in shown
        ]
        lines += ["", *table(("Allocation", "From", "To"), rows)]
    if len(shown) < len(loss.moves):
        lines.append(f"... and {len(loss.moves) - len(shown)} more; -verbose shows all")
    for group in loss.groups:
        lines += _group(group, False)
    return [
        *lines,
        "",
        *_needed(loss.needed),
        title(f"Occupancy by {by}, after the loss"),
        *occupancy(loss.usage, blocks=blocks),
    ]


def _wrapped(text: str) -> list[str]:
    return wrap(text, _WIDTH, initial_indent="  ", subsequent_indent="    ", break_on_hyphens=False)


def _cut(text: str, width: int) -> str:
    return text if len(text) <= width else f"{text[: width - 1]}~"


def occupancy(usage: Sequence[NodeUse], *, blocks: bool = True) -> Report:
    """Bars of CPU and memory for each place, sorted by name. Nodes that are down do not count."""
    places: dict[str, list[NodeUse]] = {}
    for use in usage:
        places.setdefault(use.place or "(none)", []).append(use)
    if not places:
        return ["There are no machines"]
    shown = {place: _cut(clean(place), _NAME_MAX) for place in places}
    width = max(4, *(len(name) for name in shown.values()))
    alone = all(len(uses) == 1 for uses in places.values())
    lines: Report = []
    for place in sorted(places):
        up = [use for use in places[place] if use.status != "down"]
        name = f"{shown[place]:<{width}}"
        if not up:
            lines.append(Spans(name, "  ", Styled("down", "red")))
            continue
        cpu = _bar("cpu", sum(u.cpu_used for u in up), sum(u.cpu for u in up), blocks)
        memory = _bar("mem", sum(u.memory_used_mb for u in up), sum(u.memory_mb for u in up), blocks)
        allocs = sum(use.allocations for use in up)
        count = "" if alone else f" on {len(up)}"
        lines.append(Spans(name, "  ", *cpu, "  ", *memory, f"  {allocs}{count}"))
    tail = "allocations" if alone else "allocations on nodes"
    return [f"{'':<{width}}  {'cpu':<{_BAR + 9}}  {'memory':<{_BAR + 9}}  {tail}", *lines]


def _bar(label: str, used: int, total: int, blocks: bool) -> list[Cell]:
    share = used / total if total > 0 else 0.0
    filled = min(_BAR, round(share * _BAR))
    # any usage is visible, and only a full machine has a full bar.
    filled = max(filled, 1) if used > 0 else 0
    filled = min(filled, _BAR - 1) if share < 1 else filled
    full, empty = ("█", "░") if blocks else ("#", ".")
    style = "red" if share >= 0.9 else "yellow" if share >= 0.7 else "green"
    bar = Styled(full * filled, style) if filled else ""
    return [f"{label} ", bar, f"{empty * (_BAR - filled)} {share:>4.0%}"]
