"""Reports about rehearsals. Pure."""

from collections.abc import Iterable, Iterator, Sequence

from daemon.cli.terminal.text import Report, age, clean, pairs, section, status, table
from daemon.model.base import NS_PER_S
from daemon.model.releases.rehearsal import JobRehearsals, Rehearsal, Result
from daemon.model.storage.backup import BackupRepository
from daemon.model.wording import iso, span
from plugins.sizes import size


def report(rehearsal: Rehearsal, now_ns: int) -> Report:
    """Of a rehearsal that has ended."""
    volumes = [
        (
            volume.name,
            volume.snapshot or "-",
            age(volume.snapshot_time_ns, now_ns) if volume.snapshot_time_ns else "-",
            "-" if volume.size_bytes is None else size(volume.size_bytes),
        )
        for volume in rehearsal.volumes
    ]
    facts = pairs([("Result", status(rehearsal.result)), *_facts(rehearsal)])
    blocks = facts + section("Volumes", table(("Volume", "Snapshot", "Age", "Size"), volumes))
    if rehearsal.output:
        blocks += section("Last Output", [clean(line) for line in rehearsal.output.splitlines()])
    if rehearsal.unchecked_groups and rehearsal.result is Result.PASSED:
        names = ", ".join(rehearsal.unchecked_groups)
        blocks += ["", f"These have no check in the job, so they have passed by staying up: {names}"]
    return blocks


def _facts(rehearsal: Rehearsal) -> Iterator[tuple[str, str]]:
    if rehearsal.reason:
        yield "Reason", clean(rehearsal.reason)
    version = "from a file" if rehearsal.is_upgrade else f"version {rehearsal.job_version}"
    yield "Job", f"{rehearsal.job_id}, {version}"
    yield "Node", rehearsal.node_name
    yield "Began", iso(rehearsal.day_ns) + (", by its schedule" if rehearsal.is_scheduled else "")
    steps = (
        ("Restore", rehearsal.began_ns, rehearsal.restored_ns),
        ("Start", rehearsal.restored_ns, rehearsal.ready_ns),
        ("Action", rehearsal.settled_ns if rehearsal.action else 0, rehearsal.ended_ns),
        ("Total", rehearsal.began_ns, rehearsal.ended_ns),
    )
    for name, from_ns, until_ns in steps:
        if from_ns and until_ns:
            yield name, span((until_ns - from_ns) / NS_PER_S)


def last_starts(
    jobs: Iterable[JobRehearsals], repositories: Sequence[BackupRepository], now_ns: int
) -> Report:
    """For `volume backups`: which snapshot of each repository has last started in a rehearsal."""
    rehearsals = (
        rehearsal for row in jobs for rehearsal in row.rehearsals if rehearsal.result is Result.PASSED
    )
    latest = {
        volume.repository: (volume.name, volume.snapshot, age(rehearsal.day_ns, now_ns), rehearsal.job_id)
        for rehearsal in sorted(rehearsals, key=lambda rehearsal: rehearsal.create_index)
        for volume in rehearsal.volumes
    }
    rows = [latest[row.key] for row in repositories if row.key in latest]
    return section("Rehearsals", table(("Volume", "Snapshot", "Last Started", "Job"), rows)) if rows else []
