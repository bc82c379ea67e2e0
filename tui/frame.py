"""The lines around each page: where the data comes from, where one is, what one can do. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, tzinfo

from rich.text import Text

from daemon.api.views import ViewFrame
from daemon.cli.text import clean, span
from daemon.model.enums import JobHealth
from tui.actions import ACTIONS, Action
from tui.dialogs import keys_of
from tui.formatting import status, trend

#: keys in the footer, at most.
FOOT_MAX = 8
_SHORT = {"allocations": "allocs", "topology": "map", "evaluations": "evals", "deployments": "deploys"}


def head(frame: ViewFrame | None, lost: str, age_s: float, *, is_paused: bool, read_only: bool) -> Text:
    """The first line: region, leader, server, and how old the data is."""
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(" encamp ", "bold reverse")
    if frame is None:
        text.append(f"  {lost or 'connecting ...'}", "yellow" if lost else "dim")
        return text
    text.append(f"  {frame.region}", "bold")
    text.append("  leader ")
    text.append(frame.leader or "none", "" if frame.leader else "bold red")
    if frame.server != frame.leader:
        text.append(f"  asked {frame.server}")
    if lost:
        text.append(f"  {span(age_s)} old: {lost}", "bold yellow")
    elif is_paused:
        text.append(f"  paused {span(age_s)} ago; z resumes", "bold yellow")
    elif not frame.leader:
        text.append(f"  no leader since {span(frame.last_contact_ns / 1e9)}", "yellow")
    if read_only:
        text.append("  read only", "cyan")
    return text


def crumbs(titles: Sequence[str], counted: str, search: str, *, inverted: bool) -> Text:
    """The second line: the way to this page, the search, and how many rows there are."""
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(clean(" › ".join(titles)), "bold")
    if search:
        text.append(f"  {'without' if inverted else 'with'} /{search}/", "cyan")
    if counted:
        text.append(f"  {counted}", "dim")
    return text


def counted(frame: ViewFrame) -> str:
    """How many rows there are, and whether all of them were looked at."""
    if frame.searched < frame.total:
        return f"{frame.matching:,} of the newest {frame.searched:,}; {frame.total:,} in all"
    return (
        f"{frame.matching:,}" if frame.matching == frame.total else f"{frame.matching:,} of {frame.total:,}"
    )


def foot(actions: Iterable[Action], target: Mapping[str, str], keymap: Mapping[str, str], width: int) -> Text:
    """The last line: what one would do next here, of these possible actions. The ways to all others always stay."""
    # a change of another object than the selected one would be a surprise
    chosen = [
        each for each in actions if each.foot and (not each.command or each.needs == target.get("kind"))
    ]
    # the ways into the page come first, then what belongs to the object
    chosen.sort(
        key=lambda action: (action.id not in ("choose", "next_tab"), not action.needs, not action.where)
    )
    parts = [(keys_of(action, keymap).split()[0], f" {action.foot}  ") for action in chosen]
    while len(parts) > FOOT_MAX or (
        len(parts) > 2 and sum(len(key + word) for key, word in parts) > width + 2
    ):
        del parts[-3]
    text = Text(no_wrap=True, overflow="ellipsis")
    for key, word in parts:
        text.append(key, "bold cyan").append(word)
    text.rstrip()
    return text


def ways(keymap: Mapping[str, str], width: int) -> Text:
    """The keys of the pages, for the first page. A narrow screen has their short names."""
    pages = [action for action in ACTIONS if action.id.startswith("page(")][1:]
    for names, gap in (({}, "  "), (_SHORT, "  "), (_SHORT, " ")):
        parts = []
        for action in pages:
            key = Text(keys_of(action, keymap).split()[0], "bold cyan")
            parts.append(Text.assemble(key, " ", names.get(action.label, action.label.split()[0])))
        text = Text(gap, no_wrap=True, overflow="ellipsis").join(parts)
        if text.cell_len <= width:
            break
    return text


def tabs(titles: Sequence[str], active: int) -> Text:
    """The tabs of a page."""
    text = Text(no_wrap=True, overflow="ellipsis")
    for at, title in enumerate(titles):
        text.append(f" {title} ", "reverse bold" if at == active else "")
        text.append(" ")
    return text


_ROWS = (
    ("Servers", "servers", ("alive", "suspect", "failed", "left")),
    ("Nodes", "nodes", ("ready", "draining", "ineligible", "quarantined", "disconnected", "down")),
    ("Jobs", "jobs", tuple(JobHealth)),
    ("Allocations", "allocs", ("running", "pending", "queued", "unknown", "lost", "failed", "complete")),
    ("Evaluations", "evals", ("pending", "blocked", "complete", "failed", "canceled")),
    ("Deployments", "deployments", ("running", "paused", "successful", "failed", "cancelled")),
)


def counts_of(frame: ViewFrame, table: str) -> Mapping[str, int]:
    """How many rows of a table have each status."""
    if table == "servers":
        return Counter(each.status for each in frame.servers)
    counts: Mapping[str, int] = getattr(frame.overview, table)
    return counts


def overview(frame: ViewFrame, trends: Mapping[str, list[int]], width: int) -> list[Text]:
    """The counts of all tables, with their course over the last minutes."""
    lines = []
    for title, table, order in _ROWS:
        counts = counts_of(frame, table)
        text = Text(no_wrap=True, overflow="ellipsis")
        text.append(f"{title:<12}", "bold")
        if width >= 100 and trends:
            text.append(f"{trend(trends.get(table, []), 24):<26}", "cyan")
        shown = [word for word in _ordered(counts, order) if counts[word]]
        for word in shown:
            styled = status(word)
            text.append(f"{styled.text.split()[0]} ", styled.style)
            text.append(f"{counts[word]:,} {word}   ")
        if not shown:
            text.append("none", "dim")
        lines.append(text)
    return lines


def lately(frame: ViewFrame, zone: tzinfo | None) -> list[Text]:
    """What has happened, the newest first. `zone`: None for the local one."""
    lines = [Text("Lately", "bold")]
    for each in frame.lately:
        text = Text(no_wrap=True, overflow="ellipsis")
        text.append(datetime.fromtimestamp(each.time_ns // 10**9, zone).strftime("%H:%M:%S "), "dim")
        styled = status(each.status)
        text.append(f"{styled.text.split()[0]} ", styled.style)
        text.append(clean(each.text))
        lines.append(text)
    return lines


def _ordered(counts: Iterable[str], order: Sequence[str]) -> list[str]:
    found = set(counts)
    return [word for word in order if word in found] + sorted(found - set(order))
