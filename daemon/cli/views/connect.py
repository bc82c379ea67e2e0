"""Intentions, and the traffic of the service mesh. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from daemon.api.connect import IntentionCheckResponse, MeshUpstream
from daemon.cli.terminal.text import Cell, Report, Styled, clean, size, table
from daemon.model.base import Wire
from daemon.model.networking.connect import Traffic
from daemon.model.networking.intention import Intention

_SUMMED = ("open", "connections", "denied", "failed", "sent_bytes", "received_bytes")


class Link(Wire, frozen=True, kw_only=True):
    """All connections from one service to another. `allowed` and `healthy` are None if the source is not listed."""

    source: str
    destination: str
    allowed: bool | None = None
    healthy: int | None = None
    open: int = 0
    connections: int = 0
    denied: int = 0
    failed: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0
    last_error: str = ""


def links(upstreams: Iterable[MeshUpstream], traffic: Iterable[Traffic]) -> list[Link]:
    """Both ends count a connection; the destination's counters are used only where the source's are missing."""
    declared = {(each.source, each.destination): each for each in upstreams}
    counted: dict[tuple[str, str], list[Traffic]] = defaultdict(list)
    for each in traffic:
        counted[each.source, each.destination].append(each)
    found = []
    for key in sorted(declared.keys() | counted.keys()):
        rows = [each for each in counted[key] if each.direction == "outbound"] or counted[key]
        upstream = declared.get(key)
        found.append(
            Link(
                source=key[0],
                destination=key[1],
                allowed=upstream.allowed if upstream else None,
                healthy=upstream.healthy if upstream else None,
                # the destination knows better why its service is unreachable
                last_error=next(
                    (each.last_error for each in sorted(counted[key], key=_direction) if each.last_error), ""
                ),
                **{name: sum(getattr(each, name) for each in rows) for name in _SUMMED},
            )
        )
    return found


def _direction(row: Traffic) -> str:
    return row.direction


def _short(name: str, namespace: str) -> str:
    return name if namespace == "*" else name.removeprefix(f"{namespace or 'default'}/")


def _state(link: Link) -> Cell:
    if link.allowed is None:
        return "-"
    if not link.allowed:
        return Styled("denied", "red")
    return Styled(f"{link.healthy} healthy", "green" if link.healthy else "red")


def status(rows: Sequence[Link], namespace: str) -> Report:
    """A table, then the last error of each link that has one."""
    if not rows:
        return ["No service has an upstream; `encamp help connect` shows how to add one."]
    names = [(_short(each.source, namespace), _short(each.destination, namespace)) for each in rows]
    header = ("Source", "Destination", "Upstream", "Open", "Total", "Denied", "Failed", "Sent", "Received")
    cells = [
        (
            *name,
            _state(each),
            *map(str, (each.open, each.connections, each.denied, each.failed)),
            size(each.sent_bytes),
            size(each.received_bytes),
        )
        for name, each in zip(names, rows, strict=True)
    ]
    errors = [
        clean(f"Last error of {' => '.join(name)}: {each.last_error}")
        for name, each in zip(names, rows, strict=True)
        if each.failed and each.last_error
    ]
    return [*table(header, cells), *(["", *errors] if errors else [])]


def intentions(rows: Sequence[Intention], namespace: str) -> Report:
    if not rows:
        return ["No intentions: services may connect within their namespace only."]
    cells = [
        (
            _short(each.key[1], namespace),
            _short(each.key[0], namespace),
            Styled(each.action, "green" if each.action == "allow" else "red"),
            each.description,
        )
        for each in rows
    ]
    return table(("Source", "Destination", "Action", "Description"), cells)


def verdict(answer: IntentionCheckResponse) -> str:
    """Whether a connection is allowed, and why."""
    word = "Allowed" if answer.allowed else "Denied"
    if answer.intention is not None:
        return f"{word}, by the intention {answer.intention}"
    return f"{word}, as is the default {'within a namespace' if answer.allowed else 'between namespaces'}"
