"""Views of replicated databases."""

from collections.abc import Sequence

from daemon.api.databases import DatabaseStatus, InstanceStatus
from daemon.cli.terminal.text import Report, section, short, table
from plugins.sizes import size

_HEADER = ("Node", "Role", "Activity", "Lag", "Has All Commits", "Allocation")


def status(databases: Sequence[DatabaseStatus]) -> Report:
    report: Report = []
    for database in databases:
        report += section(database.group, [*table(_HEADER, map(_row, database.instances)), database.verdict])
    return report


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
