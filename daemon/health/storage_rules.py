"""The rules of `encamp cluster status` about disks, volumes and backups. Pure."""

import shlex
from collections.abc import Sequence

from daemon.api.diagnosis import Disk
from daemon.health.facts import (
    HOUR_NS,
    LISTED_MAX,
    Facts,
    Found,
    Level,
)
from daemon.jobspec.cron import next_launch_ns
from daemon.model.policies import PeriodicConfig
from daemon.model.storage.backup import BackupRepository, BackupTarget
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.volume import DELETING, UNAVAILABLE
from daemon.model.wording import many, some_names
from plugins.sizes import size


def disks(facts: Facts) -> Found:
    if facts.agents:
        free_of = [(each.said.disk_free_bytes, each.name) for each in facts.agents]
        free_of += [
            (disk.free_bytes, each.name)
            for each in facts.agents
            for disk in each.said.disks
            if disk.total_bytes
        ]
        least, name = min(free_of)
        yield "ok", f"the least free space is {size(least)}, on {name}", ""
    advice = (
        "Free some space on the disk of its data_dir, or enlarge the disk. `df` and `df -i` show its use."
    )
    full = {
        each.name: each.disk_problem for each in facts.nodes if each.disk_problem and each.status == "ready"
    }
    for name, why in full.items():
        yield "critical", f"{name}: {why}", advice
    for each in facts.agents:
        free, total = each.said.disk_free_bytes, each.said.disk_total_bytes
        if free < max(256 << 20, min(total / 10, 20 << 30)) and each.name not in full:
            yield (
                "critical" if free < 100 << 20 else "warning",
                f"{each.name} has {size(free)} of {size(total)} free",
                advice,
            )
        for position, disk in enumerate(each.said.disks):
            if position or each.name not in full:
                yield from _disk(each.name, disk, is_space_checked=not position)


def _disk(name: str, disk: Disk, *, is_space_checked: bool) -> Found:
    """A volume may have a small file system of its own, so the limits are shares."""
    free, total = disk.free_bytes, disk.total_bytes
    path = shlex.quote(disk.path)
    if disk.problem:
        yield (
            "critical",
            f"{name} cannot use {disk.path}: {disk.problem}",
            f"Check `findmnt -T {path}` and `dmesg` there.",
        )
    elif free < min(total / 10, 20 << 30) and not is_space_checked:
        yield (
            "critical" if free < min(total / 50, 100 << 20) else "warning",
            f"{name} has {size(free)} of {size(total)} free on the disk of {disk.path}",
            f"Free some space, or enlarge the disk; see `df -h {path}` there.",
        )
    elif disk.free_inodes < disk.total_inodes / 20:
        yield (
            "warning" if disk.free_inodes else "critical",
            f"{name} has {disk.free_inodes} of {disk.total_inodes} inodes free on the disk of {disk.path}",
            f"Delete some files; see `df -i {path}` there.",
        )


def unavailable_volumes(facts: Facts) -> Found:
    # a volume on a node that is down is unavailable too, which the node's finding covers
    ready = {each.id for each in facts.nodes if each.status == "ready"}
    for each in [each for each in facts.volumes if each.state == UNAVAILABLE][:LISTED_MAX]:
        yield (
            "critical" if each.node_id in ready or not facts.nodes else "note",
            f"the volume {each.namespace}/{each.name} is unavailable: {each.state_description}",
            f"See `encamp volume status -namespace {each.namespace} {each.id[:8]}`.",
        )


def uploads(facts: Facts) -> Found:
    for agent in facts.agents:
        if agent.said.lost_uploads:
            yield (
                "critical",
                f"no server has all the data of these uploads: {some_names(agent.said.lost_uploads)}",
                "Start the servers that are down. The leader restores what a backup target has. Otherwise upload "
                "them again; `encamp image list` names their jobs.",
            )
        if agent.said.upload_problem:
            yield (
                "warning",
                f"{agent.name} lacks its copy of an upload: {agent.said.upload_problem}",
                "It tries again by itself. Until then, the upload survives fewer failures.",
            )


def state_backups(facts: Facts) -> Found:
    servers = [each for each in facts.agents if each.is_server]
    if newest_ns := max((each.said.newest_snapshot_ns for each in servers), default=0):
        yield "ok", f"the newest snapshot on a server is {facts.ago(newest_ns)}", ""
    for each in servers:
        if each.said.snapshot_problem:
            yield "warning", f"{each.name} {each.said.snapshot_problem}", "Check that directory and its disk."
    intervals = {each.name: each.state_interval_ns for each in facts.targets}
    if servers and facts.has_leader and not intervals:
        has_local = any(each.said.writes_snapshots for each in servers)
        text = (
            "no backup of the state is kept outside the servers"
            if has_local
            else "the cluster's state is not backed up"
        )
        yield (
            "note" if has_local else "warning",
            text,
            "`encamp help backups` shows how to add a backup target.",
        )
    advice = "Check the target's storage and credentials; the leader's log has the details."
    for row in facts.repositories:
        if not row.volume_name and row.target in intervals:
            yield _backup(
                facts, f"the state in {row.target}", row, row.newest_ns + 2 * intervals[row.target], advice
            )
    yield from volume_backups(facts)
    if facts.writer is not None:
        yield from _inheritance(facts.writer, facts.targets)


def _inheritance(writer: BackupWriter, targets: Sequence[BackupTarget]) -> Found:
    if writer.is_rehearsal:
        text = "this cluster is a rehearsal: it takes no backups, and notifies nobody"
        yield "warning", text, "To make it real, restore the state without -rehearsal."
    elif writer.predecessors and (
        names := [each.name for each in targets if each.name not in writer.took_over_ns]
    ):
        text = f"the snapshots of cluster {writer.predecessors[0]} are never removed from {some_names(names)}"
        yield "note", text, "If that cluster is gone for good, run `encamp backup-target take-over TARGET`."


def volume_backups(facts: Facts) -> Found:
    rows = {
        (each.target, each.namespace, each.volume_name): each
        for each in sorted(facts.repositories, key=lambda each: each.newest_ns)
    }
    own = {(each.target, each.volume_id): each for each in facts.repositories}
    without, waiting, current = [], [], 0
    kept = (volume for volume in facts.volumes if volume.state != DELETING)
    for each in (each for each in kept if not (each.copy_of or each.superseded_by or each.is_standby)):
        advice = f"`encamp volume backup -namespace {each.namespace} {shlex.quote(each.name)}` tries again."
        if (policy := each.backup) is None or not policy.cron:
            without.append(each.name)
            if policy and (row := own.get((policy.target, each.id))) and (row.error or row.shrunk):
                yield _backup(facts, f"the volume {each.name}", row, 0, advice)
        elif row := own.get((policy.target, each.id)) or rows.get((policy.target, each.namespace, each.name)):
            due_ns = next_launch_ns(
                PeriodicConfig(specs=(policy.cron,), time_zone=policy.time_zone), row.newest_ns
            )
            finding = _backup(facts, f"the volume {each.name}", row, due_ns, advice)
            if finding[0] == "ok":
                current += 1
            else:
                yield finding
        else:
            waiting.append(each.name)
    if current:
        yield "ok", f"{many(current, 'volume')} backed up on schedule", ""
    if waiting:
        yield (
            "note",
            f"volumes without a backup so far: {some_names(waiting)}",
            "`encamp volume backup VOLUME` takes one now.",
        )
    if without:
        yield (
            "note",
            f"volumes without scheduled backups: {some_names(without)}",
            "`encamp help backups` shows the `backup` block.",
        )


def _backup(
    facts: Facts, what: str, row: BackupRepository, due_ns: int, advice: str
) -> tuple[Level, str, str]:
    text = (
        f"the newest backup of {what} is {facts.ago(row.newest_ns)}"
        if row.newest_ns
        else f"{what} has no backup yet"
    )
    if row.error:
        return "warning", f"{text}; the last attempt has failed: {row.error}", advice
    if row.shrunk:
        return (
            "warning",
            f"{text}; {row.shrinkage}",
            f"See `encamp volume backups -namespace {row.namespace} {shlex.quote(row.volume_name)}`.",
        )
    if row.warning:
        return "warning", f"{text}; {row.warning}", "`encamp help backups` explains the warnings."
    if row.newest_ns and 0 < due_ns < facts.now_ns - HOUR_NS:
        return "warning", f"{text}, and the next is overdue", advice
    return "ok" if row.newest_ns else "note", text, ""
