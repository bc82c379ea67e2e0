"""The lines around each page: where the data comes from, where one is, what one can do. Pure."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, tzinfo

from rich.text import Text

from daemon.api.views import ViewFrame
from daemon.cli.terminal.text import clean, many, span
from daemon.model.enums import JobHealth
from tui.actions import ACTIONS, Action, is_permitted
from tui.dialogs import keys_of
from tui.formatting import DONE, SIGNS, status, trend

#: keys in the footer, at most.
FOOT_MAX = 12
#: columns of the narrowest trend.
_TREND_MIN = 6


def head(
    frame: ViewFrame | None,
    lost: str,
    age_s: float,
    *,
    is_paused: bool,
    read_only: bool,
    context: str,
    namespace: str,
    alerts: Mapping[str, int] | None,
) -> Text:
    """The first line: context, alerts, region, namespace, leader, and how old the data is."""
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(" encamp ", "bold reverse cyan")
    if context not in ("", "none"):
        text.append(f" {context} ", "bold reverse magenta")
    if frame is None:
        text.append(f"  {lost or 'connecting ...'}", "yellow" if lost else "dim")
        return text
    if lost:
        return text.append(f"  {frame.region}", "bold").append(f"  {span(age_s)} old: {lost}", "bold yellow")
    if alerts is None:
        text.append("  alerts ?", "dim")
    elif count := alerts.get("critical", 0) + alerts.get("warning", 0):
        text.append(
            f" {many(count, 'alert')} ", f"bold reverse {'red' if alerts.get('critical') else 'yellow'}"
        )
    text.append("  region ", "dim").append(frame.region, "bold")
    text.append("  namespace ", "dim").append("all" if namespace == "*" else clean(namespace), "bold")
    text.append("  leader ", "dim")
    text.append(frame.leader or "none", "" if frame.leader else "bold red")
    if is_paused:
        text.append(f"  paused {span(age_s)} ago; z resumes", "bold yellow")
    elif not frame.leader:
        text.append(f"  no leader since {span(frame.last_contact_ns / 1e9)}", "yellow")
    if read_only:
        text.append("  read only", "cyan")
    if frame.server != frame.leader:
        text.append("  via ", "dim").append(frame.server)
    return text


def crumbs(titles: Sequence[str], counted: str, search: str, *, inverted: bool) -> Text:
    """The title of the main panel: the way to this page, the search, and how many rows there are."""
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(clean(" › ".join(titles)), "bold cyan")
    if search:
        text.append(f"  {'without' if inverted else 'with'} /{search}/", "cyan")
    if counted:
        text.append(f"  {counted}", "dim")
    return text


def counted(frame: ViewFrame) -> str:
    """How many rows there are, and whether all of them were looked at."""
    if frame.matching == frame.searched < frame.total:
        return f"the newest {frame.searched:,} of {frame.total:,}"
    if frame.searched < frame.total:
        return f"{frame.matching:,} of {frame.searched:,} searched; {frame.total:,} in total"
    return (
        f"{frame.matching:,}" if frame.matching == frame.total else f"{frame.matching:,} of {frame.total:,}"
    )


def foot(actions: Iterable[Action], target: Mapping[str, str], keymap: Mapping[str, str], width: int) -> Text:
    """The last line: what one would do next here, of these possible actions. The ways to all others always stay."""
    # a change of another object than the selected one would be a surprise
    chosen = [
        each
        for each in actions
        if each.foot
        and (not each.changes or each.does or each.id == "edit" or each.needs == target.get("kind"))
    ]
    # the ways into the page come first, then what belongs to the object
    chosen.sort(
        key=lambda action: (action.id not in ("choose", "next_tab"), not action.needs, not action.where)
    )
    parts = [(keys_of(action, keymap).split()[0], f" {action.foot}  ") for action in chosen]
    while len(parts) > FOOT_MAX or (
        len(parts) > 2 and sum(len(key + word) for key, word in parts) > width + 1
    ):
        del parts[-3]
    text = Text(" ", no_wrap=True, overflow="ellipsis")
    for key, word in parts:
        text.append(key, "bold cyan").append(word)
    text.rstrip()
    return text


def ways(keymap: Mapping[str, str], width: int, active: str, frame: ViewFrame | None) -> Text:
    """The keys of the pages that the token may see, as many as fit, and that of the menu of all pages."""
    parts = []
    for action in ACTIONS:
        if not (action.id.startswith("page") and is_permitted(action, frame)):
            continue
        name, keys = action.id.partition("'")[2].rstrip("')") or "more", keys_of(action, keymap).split()[:1]
        if name == active:
            parts.append(Text(f" {' '.join([*keys, name])} ", "bold reverse blue"))
        elif keys:
            parts.append(Text.assemble(" ", (keys[0], "bold cyan"), f" {name} "))
    while len(parts) > 2 and sum(part.cell_len for part in parts) > width:
        # the page that is shown stays
        del parts[-3 if parts[-2].style else -2]
    return Text(no_wrap=True, overflow="ellipsis").join(parts)


def tabs(titles: Sequence[str], active: int, width: int) -> Text:
    """The tabs of a page. If they do not fit, the longest titles are shortened, except the active one."""
    for most in range(max(map(len, titles), default=0) + 2, 1, -1):
        text = Text(no_wrap=True, overflow="ellipsis")
        for at, title in enumerate(titles):
            shown = title if at == active or len(title) <= most else f"{title[: most - 1]}…"
            text.append(f" {shown} ", "reverse bold blue" if at == active else "dim")
        if text.cell_len <= width:
            break
    return text


_ROWS = (
    ("Servers", "servers", ("alive", "suspect", "failed", "left")),
    (
        "Nodes",
        "nodes",
        ("ready", "draining", "ineligible", "quarantined", "disk-full", "restarting", "disconnected", "down"),
    ),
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

    def within(room: int) -> list[Text]:
        return [_counted(title, counts_of(frame, table), order, room) for title, table, order in _ROWS]

    lines = within(width - 2 - _TREND_MIN)
    room = min(48, width - 2 - max(line.cell_len for line in lines))
    if room < _TREND_MIN:
        return within(width)
    for line, (_, table, _) in zip(lines, _ROWS, strict=True):
        course = trend(trends.get(table, []), room)
        line.append(" " * (width - room - line.cell_len)).append("▁" * (room - len(course)), "bright_black")
        line.append(course, "cyan")
    return lines


def _counted(title: str, counts: Mapping[str, int], order: Sequence[str], width: int) -> Text:
    """Without room for all, what has ended is left out first."""
    parts = {word: f"{counts[word]:,} {word}" for word in _ordered(counts, order) if counts[word]}
    for word in [word for word in reversed(parts) if SIGNS.get(word) == DONE]:
        if len(parts) > 1 and 11 + sum(len(part) + 4 for part in parts.values()) > width:
            del parts[word]
    text = Text(no_wrap=True, overflow="ellipsis").append(f"{title:<13}", "bold")
    for word, part in parts.items():
        text.append(status(word).text[0], status(word).style).append(f" {part}  ")
    text.append("" if parts else "none", "dim").rstrip()
    return text


def lately(frame: ViewFrame, zone: tzinfo | None) -> list[Text]:
    """What has happened, the newest first. `zone`: None for the local one."""
    lines = [] if frame.lately else [Text("nothing has happened since the server started", "dim")]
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
