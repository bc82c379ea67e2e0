"""Views of dynamic host volumes. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from daemon.api.volumes import VolumeResponse
from daemon.cli.text import Cell, Report, age, iso, pairs, section, short, size, status, table
from daemon.cli.views.jobs import alloc_table
from daemon.model.backup import BackupRepository
from daemon.model.base import to_plain
from daemon.model.volume import BACKUP, DynamicVolume, Step

_HEADER = ("ID", "Name", "Namespace", "Plugin ID", "Node ID", "Node Pool", "State")
STEPS = {
    Step.COPY: "copying the data",
    Step.SYNC: "copying the last changes",
    Step.RESTORE: "restoring the snapshot into a new directory",
    Step.WAIT: "waiting until no batch job uses the volume, and any other replicas are available",
    Step.STOP: "stopping the allocations that use the volume",
    Step.CHECK: "preparing the backup",
    Step.BACKUP: "storing a snapshot",
    Step.OFFLINE_BACKUP: "storing a snapshot",
    Step.PRUNE: "checking the repository, and removing old snapshots",
}


def _cells(row: DynamicVolume, verbose: bool) -> list[Cell]:
    node = short(row.node_id, verbose)
    return [
        short(row.id, verbose),
        row.name,
        row.namespace,
        row.plugin_id,
        node,
        row.node_pool,
        status(row.state),
    ]


def volumes(rows: Sequence[DynamicVolume], *, verbose: bool) -> Report:
    """The table of `volume list`."""
    return table(_HEADER, (_cells(row, verbose) for row in rows)) if rows else ["No dynamic host volumes"]


def whole(found: VolumeResponse, now_ns: int, *, verbose: bool) -> Report:
    """One volume, with its allocations and claims."""
    volume = found.volume
    items = list(zip(_HEADER, _cells(volume, True), strict=True))
    if volume.state_description:
        items.append(("Reason", volume.state_description))
    items += [("Capacity", size(volume.capacity_bytes)), ("Host Path", volume.host_path)]
    items += [("Capability", ", ".join(each)) for each in volume.capabilities]
    lines = pairs([*items, *(each for each in _data(found, now_ns) if each[1])])
    lines += section("Allocations", alloc_table(found.allocations, now_ns, verbose=verbose, by_node=True))
    if found.claims:
        rows = [(each.job_id, each.task_group, short(each.alloc_id, verbose)) for each in found.claims]
        lines += section("Claims", table(("Job ID", "Task Group", "Alloc ID"), rows))
    return lines


def amount(found: VolumeResponse) -> str:
    """How far the current step is; "" if that is unknown."""
    done, total = found.done_bytes, found.total_bytes
    return (
        f"{size(done)} of {size(total)} ({100 * done // total}%)"
        if 0 < done <= total
        else size(done) * (done > 0)
    )


def _data(found: VolumeResponse, now_ns: int) -> Iterator[tuple[str, str]]:
    volume, row = found.volume, found.repository
    yield "Data Of", ", ".join(found.bound_jobs)
    yield "Replaced By", volume.superseded_by
    yield "Earlier Data", ", ".join(found.superseded)
    if (policy := volume.backup) is not None:
        yield (
            "Backup",
            f"to {policy.target}, "
            + (f"at {policy.cron} ({policy.time_zone or 'UTC'})" if policy.cron else "on request"),
        )
        yield "Last Backup", _newest(row, now_ns)
        yield "Backup Error", found.backup_problem or (row.error if row else "")
        yield "Lost Backups", lost(row)
    if (operation := volume.operation) is None:
        return
    if volume.step:
        yield "In Progress", f"{operation.kind}: {STEPS[volume.step]} {amount(found)}".strip()
        yield "Step Began", age(operation.modify_time_ns, now_ns)
    elif operation.kind != BACKUP:
        result = f"failed: {operation.error}" if operation.error else "complete"
        yield f"Last {operation.kind.title()}", f"{age(operation.modify_time_ns, now_ns)}, {result}"


def _newest(row: BackupRepository | None, now_ns: int) -> str:
    return age(row.newest_ns, now_ns) if row and row.snapshots else "never"


def lost(row: BackupRepository | None) -> str:
    """Says that a repository had vanished; "" if it has not."""
    return f"the snapshots until {iso(row.lost_ns)} were missing in the target" if row and row.lost_ns else ""


def _failures(rows: Sequence[BackupRepository]) -> Report:
    return section(
        "Problems",
        pairs(
            (row.volume_name or row.folder, text) for row in rows for text in (row.error, lost(row)) if text
        ),
    )


def repositories(rows: Sequence[BackupRepository], now_ns: int) -> Report:
    """The table of `volume backups`."""
    cells = (
        (
            each.volume_name or "(cluster state)",
            short(each.volume_id),
            each.namespace,
            each.target,
            str(len(each.snapshots)),
            _newest(each, now_ns),
            status("failed" if each.error else "ok" if each.snapshots else "pending"),
        )
        for each in rows
    )
    header = ("Volume", "Volume ID", "Namespace", "Target", "Snapshots", "Newest", "Status")
    return table(header, cells) + _failures(rows) if rows else ["No backups"]


def snapshots(rows: Sequence[BackupRepository], now_ns: int) -> Report:
    """The table of `volume backups NAME`."""
    found = sorted(
        (time_ns, id_, row.target, short(row.volume_id))
        for row in rows
        for id_, time_ns in row.snapshots.items()
    )
    cells = [(id_, iso(time_ns), age(time_ns, now_ns), *rest) for time_ns, id_, *rest in found]
    return [
        *(table(("Snapshot", "Time", "Age", "Target", "Volume ID"), cells) if cells else ["No backups"]),
        *_failures(rows),
    ]


def plain(volume: DynamicVolume) -> dict[str, Any]:
    """A volume for `-json`, with the capabilities in Nomad's form."""
    found: dict[str, Any] = to_plain(volume)
    modes = [
        {"AccessMode": access, "AttachmentMode": attachment}
        for access, attachment in found.pop("Capabilities")
    ]
    return {**found, "RequestedCapabilities": modes}
