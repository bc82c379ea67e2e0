"""Views of services and their instances. Pure."""

from collections.abc import Mapping, Sequence

from daemon.api.allocs import CheckResult
from daemon.api.services import ServiceStub
from daemon.cli.terminal.text import Cell, Report, clean, pairs, short, status, table
from daemon.model.networking.service import Health, ServiceInstance


def services(rows: Sequence[ServiceStub], *, several: bool) -> Report:
    """The table of `service list`. `several`: it is about several namespaces."""
    header = ["Service Name", *(["Namespace"] if several else []), "Tags", "Instances"]
    cells: list[list[Cell]] = [
        [
            clean(row.service_name),
            *([row.namespace] if several else []),
            _tags(row.tags),
            _counts(row.instances),
        ]
        for row in rows
    ]
    return table(header, cells) if rows else ["No services"]


def _tags(tags: Sequence[str]) -> str:
    return f"[{','.join(map(clean, tags))}]"


def _counts(counts: Mapping[str, int]) -> str:
    """`3 passing, 1 failing`; a plain number when there are no checks."""
    words = [
        f"{count} {name}" if name else str(count) for name, count in sorted(counts.items(), reverse=True)
    ]
    return ", ".join(words)


def instances(rows: Sequence[ServiceInstance], node_names: Mapping[str, str]) -> Report:
    """The table of `service info`."""
    cells: list[list[Cell]] = [
        [
            row.job_id,
            address(row),
            _health(row),
            _tags(row.tags),
            short(row.node_id, False),
            short(row.alloc_id, False),
            node_names.get(row.node_id, ""),
        ]
        for row in rows
    ]
    return table(["Job ID", "Address", "Health", "Tags", "Node ID", "Alloc ID", "Node"], cells)


def address(row: ServiceInstance) -> str:
    """`host:port`."""
    host = f"[{row.address}]" if ":" in row.address else row.address
    return f"{host}:{row.port}" if row.port else host


def _health(row: ServiceInstance) -> Cell:
    words = {Health.PASSING: "healthy", Health.FAILING: "unhealthy"}
    return status(words.get(row.status, row.status)) if row.status else "-"


def whole(rows: Sequence[ServiceInstance]) -> Report:
    """All facts of each instance."""
    lines: Report = []
    for row in rows:
        items: list[tuple[str, Cell]] = [
            ("ID", row.id),
            ("Service Name", row.service_name),
            ("Namespace", row.namespace),
            ("Job ID", row.job_id),
            ("Alloc ID", row.alloc_id),
            ("Node ID", row.node_id),
            ("Datacenter", row.datacenter),
            ("Address", address(row)),
            ("Health", _health(row)),
            ("Tags", _tags(row.tags)),
            *((f"Meta {clean(key)}", clean(value)) for key, value in sorted(row.meta.items())),
        ]
        lines += [*([""] if lines else []), *pairs(items)]
    return lines


def checks(rows: Sequence[CheckResult]) -> Report:
    """The table of an allocation's checks."""
    cells: list[list[Cell]] = [
        [row.service, row.task or "(group)", row.check, row.mode, status(row.status), _output(row)]
        for row in sorted(rows, key=lambda row: (row.service, row.task, row.check))
    ]
    return table(["Service", "Task", "Name", "Mode", "Status", "Output"], cells)


def _output(row: CheckResult) -> str:
    """The beginning of what the check got, on one line."""
    text = clean(" ".join(row.output.split()))[:60]
    return f"{row.status_code}: {text}" if row.status_code not in (0, 200) else text
