"""`encamp cluster recover`: `cluster init` with the state that a lost cluster has left in a backup target."""

import shlex
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

import click

from daemon.api.backups import BACKUP_TARGETS, TARGET_TAKE_OVER
from daemon.cli import resources
from daemon.cli.cluster import configure
from daemon.cli.cluster.machine import Machine
from daemon.cli.cluster.state_files import checked, send
from daemon.cli.cluster.stored_state import download
from daemon.cli.commands.cluster.setup import Recovery, first_server_options, found_cluster
from daemon.cli.connection.session import Session
from daemon.cli.framework import command, current_console, option, settings_of
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean, iso
from daemon.model.errors import Conflict

_VOLUME_STEPS = (
    "",
    "Jobs with volumes wait for their data. To bring it back:",
    "  1. Add the other machines, and mount their data disks.",
    "  2. If jobs use host paths, run `sudo encamp node allow` on each node.",
    "  3. Run `sudo encamp volume restore -lost -force -in-place`.",
    "  4. If a job stays blocked, `encamp job why JOB` shows how to start it without the data that has no backup.",
)


@command("recover", example="sudo encamp cluster recover -cluster-key cluster.key /mnt/backups")
@click.argument("repository")
@option(
    "-cluster-key",
    "key_path",
    required=True,
    type=click.Path(path_type=Path, dir_okay=False),
    help="Your copy of the lost cluster's key.",
)
@option("-snapshot", default="latest", metavar="ID", help="The state to recover. Default: the newest.")
@option(
    "-cluster", default="", metavar="ID", help="Whose state to recover, if several clusters have written."
)
@option("-yes", is_flag=True, help="Do not ask whether the old servers are gone for good.")
@first_server_options
@click.pass_context
def recover(
    ctx: click.Context,
    /,
    repository: str,
    key_path: Path,
    snapshot: str,
    cluster: str,
    yes: bool,
    folder: Path | None,
    **options: Any,
) -> None:
    """Make this machine the first server of a cluster that was lost, from the backup target at REPOSITORY.

    It does what `cluster init` does, restores the stored state, and takes the backup targets over. restic reads the
    storage's credentials from the environment. `encamp help recovery` shows how to rehearse this on a spare machine.
    """
    console = current_console()
    machine = Machine(folder)
    region = settings_of(ctx).region
    if configure.existing(machine) is not None and not machine.is_unfinished:
        raise Conflict(
            f"this machine already has an agent, configured in {machine.config_dir}; nothing was changed. Use a new "
            "machine, or erase this one with `encamp uninstall -purge`"
        )
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "state.snap")
        download(repository, file, key_path, region=region, snapshot=snapshot, cluster=cluster)
        contents = checked(file)
        console.line(f"The target has the cluster's state of {iso(contents.header.day_ns)}.")
        if not yes:
            confirm(
                "Are its servers gone for good?",
                "nothing was changed; add -yes if the old servers are gone for good",
            )
        recovery = Recovery(key_path.read_text(), partial(_restore, file, repository))
        found_cluster(machine, region, options, recovery)
    if contents.rows.get("volumes"):
        console.lines(_VOLUME_STEPS)


def _restore(file: Path, repository: str, session: Session) -> None:
    for name in send(session, file).inherited_targets:
        session.call(TARGET_TAKE_OVER, name=name)
    locations = [target.repository.rstrip("/") for target in resources.all_of(session, BACKUP_TARGETS)]
    if repository.rstrip("/") not in locations:
        session.console.warn(
            f"the cluster looks for its backups at {clean(', '.join(locations))}. If they have moved to "
            f"{shlex.quote(repository)}, change the target's `repository` with `encamp backup-target apply`"
        )
