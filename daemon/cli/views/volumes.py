"""Views of dynamic host volumes. Pure."""

from collections.abc import Iterator, Sequence
from typing import Any

from daemon.api.volumes import VolumeResponse
from daemon.cli.terminal.text import Cell, Report, age, clean, iso, pairs, section, short, size, status, table
from daemon.cli.views.jobs import alloc_table
from daemon.model.base import to_plain
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.directories import is_stable
from daemon.model.storage.snapshots import BackupWriter, Snapshot, by_writer
from daemon.model.storage.volume import BACKUP, UNFILLED, DynamicVolume, Role, Step

_HEADER = ("ID", "Name", "Namespace", "Plugin ID", "Node ID", "Node Pool", "State")
STEPS = {
    Step.COPY: "copying the data",
    Step.SYNC: "copying the last changes",
    Step.RESTORE: "restoring the snapshot into a new directory",
    Step.WAIT: "waiting until no migration, batch job or worker is in the way, and any other replicas are available",
    Step.STOP: "stopping the tasks that use the volume",
    Step.CHECK: "preparing the backup, once no migration runs",
    Step.BACKUP: "storing a snapshot",
    Step.OFFLINE_BACKUP: "storing a snapshot",
    Step.UPLOAD: "uploading the files while the tasks run",
    Step.PAUSED_BACKUP: "pausing the tasks, and storing a snapshot",
    Step.SWAP: "putting the restored files in place",
    Step.LIST: "listing the snapshots",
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
    items += [(label, text) for label, text in _data(found, now_ns) if text]
    lines = pairs(items)
    lines += section("Allocations", alloc_table(found.allocations, now_ns, verbose=verbose, by_node=True))
    if found.claims:
        rows = [(each.job_id, each.task_group, short(each.alloc_id, verbose)) for each in found.claims]
        lines += section("Claims", table(("Job ID", "Task Group", "Alloc ID"), rows))
    return lines


def amount(found: VolumeResponse) -> str:
    """How far the current step is; "" if that is unknown."""
    done = found.done_bytes
    total = found.total_bytes
    if done <= 0:
        return ""
    if done > total:
        return size(done)
    return f"{size(done)} of {size(total)} ({100 * done // total}%)"


def _data(found: VolumeResponse, now_ns: int) -> Iterator[tuple[str, str]]:
    """Labels and texts about the volume's data, backups and operation. Empty texts are not shown."""
    volume = found.volume
    row = found.repository
    yield "Data Of", ", ".join(found.bound_jobs)
    yield "Warning", weak_identity(volume)
    if volume.state == UNFILLED:
        yield "Next Step", "fill it with `encamp volume import` or `restore`, or use it empty with `accept`"
    if volume.role is Role.FOUND:
        yield (
            "Next Step",
            f"it may have newer data than {volume.copy_of}; use `encamp volume export`, `accept` or `delete`",
        )
    yield "Replaced By", volume.superseded_by
    if volume.moved_ns:
        yield "In Use Until", iso(volume.moved_ns)
    yield "Earlier Data", ", ".join(found.superseded)
    if (policy := volume.backup) is not None:
        yield (
            "Backup",
            f"to {policy.target}, "
            + (f"at {policy.cron} ({policy.time_zone or 'UTC'})" if policy.cron else "on request"),
        )
        yield "Last Backup", _newest(row, now_ns)
        yield "Backup Error", found.backup_problem or (row.error if row else "")
        yield "Backup Warning", (row.shrinkage or row.warning) if row else ""
        yield "Backed Up With", ", ".join(found.backed_up_with)
        yield "Lost Backups", lost(row)
    if (operation := volume.operation) is None:
        return
    if volume.step:
        yield "In Progress", f"{operation.kind}: {STEPS[volume.step]} {amount(found)}".strip()
        yield "Step Began", age(operation.modify_time_ns, now_ns)
    elif operation.kind != BACKUP:
        result = f"failed: {operation.error}" if operation.error else "complete"
        yield f"Last {operation.kind.title()}", f"{age(operation.modify_time_ns, now_ns)}, {result}"


def weak_identity(volume: DynamicVolume) -> str:
    """A warning, or ""."""
    if not volume.identity or is_stable(volume.identity):
        return ""
    return f"its file system ({volume.identity}) has no stable identity, so another of that type would go unnoticed"


def _verdict(row: BackupRepository) -> str:
    if row.error:
        return "failed"
    if row.shrunk or row.warning:
        return "warning"
    return "ok" if row.snapshots else "pending"


def _newest(row: BackupRepository | None, now_ns: int) -> str:
    return age(row.newest_ns, now_ns) if row and row.snapshots else "never"


def lost(row: BackupRepository | None) -> str:
    """Says that a repository had vanished; "" if it has not."""
    return f"the snapshots until {iso(row.lost_ns)} were missing in the target" if row and row.lost_ns else ""


def _failures(rows: Sequence[BackupRepository]) -> Report:
    return section(
        "Problems",
        pairs(
            (row.volume_name or row.folder, text)
            for row in rows
            for text in (row.error, row.shrinkage, row.warning, lost(row))
            if text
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
            status(_verdict(each)),
        )
        for each in rows
    )
    header = ("Volume", "Volume ID", "Namespace", "Target", "Snapshots", "Newest", "Status")
    return table(header, cells) + _failures(rows) if rows else ["No backups"]


def snapshots(rows: Sequence[BackupRepository], writer: BackupWriter, now_ns: int) -> Report:
    """The table of `volume backups NAME`."""
    found = [
        (snapshot, cluster, repository)
        for repository in rows
        for cluster, written in by_writer(repository.listed, writer).items()
        for snapshot in written
    ]
    cells = [
        (
            snapshot.id,
            iso(snapshot.time_ns),
            age(snapshot.time_ns, now_ns),
            repository.target,
            short(repository.volume_id),
            "-" if snapshot.size_bytes is None else size(snapshot.size_bytes),
            "-" if snapshot.files is None else str(snapshot.files),
            f"{cluster} (this one)" if cluster == writer.id else cluster,
            _method(snapshot) + (", abandoned" if snapshot.id in repository.abandoned else ""),
            clean(", ".join(f"{release.job_id} v{release.version}" for release in snapshot.releases)) or "-",
        )
        for snapshot, cluster, repository in sorted(found, key=lambda item: item[0].time_ns)
    ]
    header = ("Snapshot", "Time", "Age", "Target", "Volume ID", "Size", "Files", "Cluster", "Method", "Job")
    return [*(table(header, cells) if cells else ["No backups"]), *_images(rows), *_failures(rows)]


def _images(rows: Sequence[BackupRepository]) -> Report:
    releases = (release for row in rows for snapshot in row.listed for release in snapshot.releases)
    return section(
        "Images",
        pairs(
            (clean(f"{release.job_id} v{release.version}"), clean(", ".join(release.images)))
            for release in dict.fromkeys(releases)
            if release.images
        ),
    )


def _method(snapshot: Snapshot) -> str:
    if not snapshot.backup_id:
        return "-"
    method = "offline" if snapshot.was_paused else "online"
    if snapshot.was_frozen:
        method = "frozen"
    if snapshot.is_base_backup:
        method = "base backup"
    return f"{method}, with before" if snapshot.ran_before else method


def plain(volume: DynamicVolume) -> dict[str, Any]:
    """A volume for `-json`, with the capabilities in Nomad's form."""
    found: dict[str, Any] = to_plain(volume)
    modes = [
        {"AccessMode": access, "AttachmentMode": attachment}
        for access, attachment in found.pop("Capabilities")
    ]
    return {**found, "RequestedCapabilities": modes}
