"""Views of replicated databases."""

from collections.abc import Iterator, Sequence

from daemon.api.databases import DatabaseStatus, InstanceStatus
from daemon.cli.terminal.text import Report, clean, iso, section, short, table
from daemon.model.base import NS_PER_S
from daemon.model.wording import some_names
from plugins.sizes import size

_HEADER = ("Node", "Role", "Activity", "Lag", "Has All Commits", "Allocation")


def status(databases: Sequence[DatabaseStatus]) -> Report:
    report: Report = []
    for database in databases:
        lines = [*table(_HEADER, map(_row, database.instances)), database.verdict, *_archive(database)]
        if database.superseded:
            kept = clean(some_names(database.superseded))
            lines.append(f"Earlier data is kept in {kept}; `encamp volume delete` frees its space.")
        report += section(database.group, lines)
    return report


def _archive(database: DatabaseStatus) -> Iterator[str]:
    if database.restorable_from_ns:
        # the next full second
        from_ns = min(database.restorable_from_ns + NS_PER_S, database.restorable_until_ns)
        yield f"Any moment from {iso(from_ns)} to {iso(database.restorable_until_ns)} can be restored."
    if database.earlier_from_ns:
        since = iso(database.earlier_from_ns + NS_PER_S)
        yield f"From {since} on, the time before a restore or a gap can be restored as far as it was archived."
    if database.archive_problem:
        yield clean(f"{database.archive_problem}.")


def _row(instance: InstanceStatus) -> tuple[str, ...]:
    has_lag = instance.lag_bytes is not None and not instance.is_primary
    return (
        instance.node_name,
        "primary" if instance.is_primary else "standby",
        instance.activity,
        size(instance.lag_bytes or 0) if has_lag else "",
        "yes" if instance.is_safe else "no",
        short(instance.alloc_id),
    )
