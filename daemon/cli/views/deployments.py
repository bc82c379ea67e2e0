"""Deployments as tables: the list, and one with its groups. Pure."""

from collections.abc import Sequence

from daemon.cli.terminal.text import (
    Cell,
    Report,
    Section,
    boolean,
    clean,
    iso,
    job_name,
    pairs,
    short,
    status,
    table,
)
from daemon.model.alloc import Allocation
from daemon.model.releases.deployment import Deployment


def deployment_list(
    rows: Sequence[Deployment], *, verbose: bool = False, all_namespaces: bool = False
) -> Report:
    """The table of deployments, newest first."""
    if not rows:
        return ["No deployments found"]
    header = ("ID", "Job ID", "Job Version", "Status", "Description")
    cells: list[list[Cell]] = [
        [
            short(row.id, verbose),
            job_name(row.job_id, row.namespace, is_qualified=all_namespaces),
            str(row.job_version),
            status(row.status),
            row.status_description,
        ]
        for row in rows
    ]
    return table(header, cells)


def deployment_pairs(row: Deployment, *, verbose: bool = False) -> Report:
    items: list[tuple[str, Cell]] = [
        ("ID", short(row.id, verbose)),
        ("Job ID", row.job_id),
        ("Job Version", str(row.job_version)),
        ("Status", status(row.status)),
        ("Description", row.status_description),
    ]
    clocks = [g.require_progress_by_ns for g in row.task_groups.values() if g.require_progress_by_ns]
    if row.active and clocks:
        items.append(("Progress By", iso(min(clocks))))
    if verbose:
        items += [("Namespace", row.namespace), ("Created", iso(row.create_time_ns))]
    return pairs(items)


def group_table(row: Deployment, *, verbose: bool = False) -> Report:
    """The progress of each group. Columns without content are left out; deadlines appear only with `verbose`."""
    has_auto_revert = any(group.auto_revert for group in row.task_groups.values())
    has_canaries = any(group.desired_canaries for group in row.task_groups.values())
    rows = []
    for name, group in sorted(row.task_groups.items()):
        cells = {"Task Group": name}
        if has_auto_revert:
            cells["Auto Revert"] = boolean(group.auto_revert)
        if has_canaries:
            cells["Promoted"] = boolean(group.promoted) if group.desired_canaries else "N/A"
            cells["Canaries"] = str(group.desired_canaries)
        cells["Desired"] = str(group.desired_total)
        cells["Placed"] = str(group.placed_allocs)
        cells["Healthy"] = str(group.healthy_allocs)
        cells["Unhealthy"] = str(group.unhealthy_allocs)
        if verbose:
            cells["Progress Deadline"] = iso(group.require_progress_by_ns) if row.active else ""
        rows.append(cells)
    return table(list(rows[0]), [list(cells.values()) for cells in rows]) if rows else []


def unready_canaries(
    row: Deployment, allocs: Sequence[Allocation], groups: Sequence[str], verbose: bool = False
) -> list[str]:
    """One line for each canary that prevents the promotion of the groups (all groups, if none is named)."""
    lines = []
    for alloc in allocs:
        group = row.task_groups.get(alloc.task_group)
        if group is None or group.promoted or alloc.id not in group.placed_canaries:
            continue
        if groups and alloc.task_group not in groups:
            continue
        health = alloc.deployment_status.healthy if alloc.deployment_status is not None else None
        if health and not alloc.terminal:
            continue
        judged = {None: "health not known yet", False: "unhealthy", True: "over"}[health]
        id_ = short(alloc.id, verbose)
        lines.append(
            f"canary {id_} of group {clean(alloc.task_group)!r} is {alloc.client_status}, {judged}; "
            f"`encamp alloc status {id_}` shows why"
        )
    return lines


def whole(row: Deployment, *, verbose: bool = False) -> Report:
    """The facts of a deployment, and its groups."""
    groups = group_table(row, verbose=verbose)
    return [*deployment_pairs(row, verbose=verbose), *([Section("Deployed", groups)] if groups else [])]
