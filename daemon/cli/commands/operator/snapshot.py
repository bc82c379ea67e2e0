"""`encamp operator snapshot save|restore|inspect|fetch`."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from daemon.api.snapshots import SNAPSHOT_SAVE, SnapshotRestored
from daemon.cli.cluster.state_files import checked, send
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, current_console, json_option, option
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean, iso, pairs, size, table
from daemon.consensus.snapshot_file import FileWriter
from daemon.model.errors import InvalidInput
from daemon.state.snapshots.summary import Contents
lazy from daemon.cli.cluster.stored_state import download
lazy from daemon.cli.framework import settings_of
lazy from daemon.cli.terminal.console import Console

_FILE = click.Path(path_type=Path, dir_okay=False)


@command("save", example="encamp operator snapshot save backup.snap")
@click.argument("file", required=False, type=_FILE)
@option(
    "-stale",
    is_flag=True,
    help="Save the state of the server that this command connects to, even without a leader. It may be out of date.",
)
@json_option
@with_session
def save(session: Session, file: Path | None, stale: bool, as_json: bool) -> None:
    """Save the whole state of the cluster to a file: jobs, nodes, allocations, settings, keys.

    The file gets its name only when it is complete. Only its owner can read it.
    """
    path = file or Path(time.strftime("encamp-%Y%m%d-%H%M%S.snap"))
    contents = Contents()
    with session.stream(SNAPSHOT_SAVE, allow_stale=stale) as stream, FileWriter(path) as writer:
        for piece in contents.watch(iter(stream.recv, None)):
            writer.add(piece)
        writer.finish()
    message = f"State at index {contents.header.index} written to {path}"
    session.show(_facts(path, contents), message, as_json=as_json)
    if contents.rows.get("uploads"):
        session.console.warn(
            "this file lists the uploaded images and folders, but lacks their data; a backup target stores "
            "both (`encamp help backups`)"
        )


@command("inspect", example="encamp operator snapshot inspect backup.snap")
@click.argument("file", type=_FILE)
@json_option
def inspect(file: Path, as_json: bool) -> None:
    """Verify a snapshot, and show its contents. Needs no agent."""
    console = current_console()
    facts = _facts(file, checked(file))
    if as_json:
        console.json(facts)
        return
    shown = [(key, str(value)) for key, value in facts.items() if key not in ("Tables", "Size")]
    console.lines(pairs([*shown, ("Size", size(facts["Size"]))]))
    rows = [[each["Name"], str(each["Rows"]), size(each["Size"])] for each in facts["Tables"]]
    console.section("Tables", table(["Name", "Rows", "Size"], rows))


@command(
    "fetch",
    example="encamp operator snapshot fetch -cluster-key cluster.key /mnt/backups a.snap",
)
@click.argument("repository")
@click.argument("file", type=_FILE)
@option("-cluster-key", "key_path", required=True, type=_FILE, help="The key file of the servers.")
@option("-snapshot", default="latest", metavar="ID", help="The snapshot to download. Default: the newest.")
@option(
    "-cluster", default="", metavar="ID", help="Whose state to download, if several clusters have written."
)
@click.pass_context
def fetch(
    ctx: click.Context, repository: str, file: Path, key_path: Path, snapshot: str, cluster: str
) -> None:
    """Download the state that the servers have stored in the backup target at REPOSITORY. Needs restic, but no agent.

    restic reads the storage's credentials from the environment. For a region other than `global`, use -region.
    """
    settings = settings_of(ctx)
    listed = download(repository, file, key_path, region=settings.region, snapshot=snapshot, cluster=cluster)
    rows = table(
        ("Snapshot", "Time", "Cluster"), [(each.id, iso(each.time_ns), each.cluster) for each in listed]
    )
    said = (
        f"Wrote the state of {iso(checked(file).header.day_ns)}. Continue with `encamp operator snapshot "
        f"restore {file}`."
    )
    Console(settings.color).lines([*rows, "", said])


def _facts(file: Path, contents: Contents) -> dict[str, Any]:
    header = contents.header
    return {
        "ClusterID": header.cluster_id,
        "Index": header.index,
        "Time": iso(header.day_ns),
        "Schema": header.schema,
        "Size": file.stat().st_size,
        "Tables": [
            {"Name": kind, "Rows": rows, "Size": contents.bytes[kind]}
            for kind, rows in sorted(contents.rows.items())
        ],
    }


@command("restore", example="encamp operator snapshot restore -yes backup.snap")
@click.argument("file", type=_FILE)
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option(
    "-rehearsal",
    is_flag=True,
    help="Make a copy that writes no backups, notifies nobody, and starts no jobs.",
)
@option(
    "-job", "jobs", multiple=True, metavar="JOB", help="A job that the rehearsal starts. Can be repeated."
)
@option(
    "-revive-tokens",
    is_flag=True,
    help="Also bring back the ACL tokens that were deleted since the snapshot.",
)
@json_option
@with_session
def restore(
    session: Session,
    file: Path,
    yes: bool,
    rehearsal: bool,
    jobs: tuple[str, ...],
    revive_tokens: bool,
    as_json: bool,
) -> None:
    """Replace the whole state of the cluster with a snapshot.

    Everything that was submitted after the save is lost, and its tasks are stopped. Tasks that are in the snapshot
    keep running. A file that is damaged, or from a newer version of encamp, changes nothing. Volumes and the
    passwords of their backups stay, and deleted tokens stay deleted.
    """
    if jobs and not rehearsal:
        raise InvalidInput("-job needs -rehearsal; without that, all jobs of the snapshot start")
    header = checked(file).header
    if not yes:
        question = f"Replace the state of this cluster with the snapshot {iso(header.day_ns)}?"
        confirm(question, f"{question} Confirm with -yes", to_stderr=False)
    result = send(session, file, is_rehearsal=rehearsal, jobs=jobs, revives_tokens=revive_tokens)
    said = f"Restored the snapshot {iso(header.day_ns)} at index {result.index}"
    session.show({"Index": result.index, "SavedIndex": header.index}, said, as_json=as_json)
    for note in _consequences(result, is_rehearsal=rehearsal):
        session.console.note(clean(note))


def _consequences(result: SnapshotRestored, *, is_rehearsal: bool) -> Iterator[str]:
    if result.dropped_tokens:
        yield f"These tokens stay deleted, unless you add -revive-tokens: {', '.join(result.dropped_tokens)}"
    if result.revived_tokens:
        yield f"These tokens are valid again: {', '.join(result.revived_tokens)}"
    if is_rehearsal:
        yield "This cluster is a rehearsal. `encamp job start JOB` starts a job."
        return
    for name in result.inherited_targets:
        yield f"If the cluster that saved this state is gone for good, run `encamp backup-target take-over {name}`."
    if result.inherited_targets:
        yield "`encamp volume restore -lost -force -in-place` then restores the volumes of the lost machines."
