"""`encamp deploy`: from a folder to a running release."""

import os
from pathlib import Path
from typing import Any

import click

from daemon.api.jobs import JOB_GET
from daemon.cli import connect, job_file
from daemon.cli.confirm import confirm
from daemon.cli.console import Console
from daemon.cli.durations import DURATION
from daemon.cli.framework import command, option, settings_of, verbose_option
from daemon.cli.images.shipment import ImageOptions, Shipment
from daemon.cli.session import Session
from daemon.cli.submission import FOLLOW_S, prepare_project, submit, with_commit
from daemon.cli.text import clean
from daemon.cli.uploads.folders import upload_folders
from daemon.compose.build import Build
from daemon.compose.hidden import changed_values
from daemon.jobspec.difftypes import JobDiff
from daemon.model.editions import RELEASES_EDITION
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from plugins.images import UPLOAD_SCHEME
lazy from daemon.cli.commands.volume_backups import back_up_job
lazy from daemon.cli.compose.rights import require_rights
lazy from daemon.cli.compose.updates import require_admission

_JOB_FILES = ("*.nomad.hcl", "*.nomad", "*.hcl")


@command("deploy", example="encamp deploy\nencamp deploy -name staging -env-file staging.env ~/shop")
@job_file.file_options
@job_file.pull_option
@option("-yes", is_flag=True, help="Do not ask before a host name is no longer served.")
@option(
    "-backup",
    is_flag=True,
    help="Back up the job's volumes just before the release, for `rollback -with-data`.",
)
@option("-detach", is_flag=True, help="Do not follow the release.")
@option(
    "-timeout",
    "timeout_s",
    type=DURATION,
    default=FOLLOW_S,
    metavar="TIME",
    help="Maximum time to follow the release, for example 5m. Default: 24h.",
)
@option("-preserve-counts", is_flag=True, help="Keep the current numbers of replicas.")
@job_file.discard_option
@job_file.prefer_option
@option("-json-output", is_flag=True, help="Print the result as JSON. Progress goes to stderr.")
@verbose_option
@click.pass_context
def deploy(ctx: click.Context, /, file: str, pull: bool, yes: bool, prefer: str | None, **wishes: Any) -> int:
    """Build a project's images, upload them to the cluster, and release them.

    FILE is a Compose file, a job file, or a folder with one of them; by default the current folder. The new version
    records exactly which images it runs. Images that are not built stay as they are, unless their names have changed,
    or with -pull. In a job file, an image `upload://NAME` without a tag is built from the Dockerfile beside it.

    Exits 0 when all services are healthy, 2 when something could not be placed, and 1 on any other failure.
    """
    settings = settings_of(ctx)
    settings.merge_environment(os.environ)
    console = Console(settings.color)
    console.progress_to_stderr = bool(wishes["json_output"])
    backs_up = wishes.pop("backup")
    given = {name: wishes.pop(name) for name in (*job_file.OPTIONS, "discards")}
    if os.path.isdir(file):
        file = _job_file_in(Path(file))
    job, source, needs = job_file.load(
        console, settings, file=file, default_edition=RELEASES_EDITION, **given
    )
    job = with_commit(job, file)
    options = ImageOptions(builds=True, pulls=pull, is_deploy=True)
    with connect.session(settings, console) as session:
        if needs is None:
            job = _prepare_job(session, upload_folders(session, job, file), file, options)
        else:
            require_rights(session, job, needs, follows=not wishes["detach"])
            diff = require_admission(session, job)
            if diff is not None:
                console.progress(_notable_changes(diff))
            _confirm_lost_hosts(console, needs.deployed_job, job, yes=yes)
            job, source = prepare_project(session, job, source, needs, options, prefer or "")
        if backs_up:
            _back_up(session, job)
        console.progress([f'==> Releasing "{job.id}"'])
        fixed: dict[str, Any] = {"check_index": None, "wait": False, "until": "promotable", "priority": None}
        return submit(session, job, source, is_brief=True, **fixed, **wishes)


def _back_up(session: Session, job: Job) -> None:
    """A first deployment has no data. Raises Conflict if there is no backup, so that nothing is released."""
    namespace = job.namespace or session.namespace
    try:
        session.call(JOB_GET, id=job.id, namespace=namespace)
    except NotFound:
        return
    session.console.progress([f'==> Backing up "{job.id}"'])
    try:
        back_up_job(session, job.id, namespace)
    except (NotFound, Conflict) as error:
        raise Conflict(f"nothing was released: {error.message}") from None


def _notable_changes(diff: JobDiff) -> list[str]:
    """Shown before the build, so that there is time to notice an outdated .env or checkout."""
    removed = [group.name for group in diff.task_groups if group.type == "Deleted"]
    lists = {"These values change": changed_values(diff), "These services are removed": removed}
    return [clean(f"==> {title}: {', '.join(names)}") for title, names in lists.items() if names]


def _confirm_lost_hosts(console: Console, before: Job | None, job: Job, *, yes: bool) -> None:
    """With the values of a staging copy but without its -name, production would turn into that copy."""
    if before is None or before.stop:
        return
    lost = {claim.route.host for claim in before.claims} - {claim.route.host for claim in job.claims}
    if lost:
        names = ", ".join(sorted(lost))
        console.warn(
            clean(f'"{job.id}" will no longer serve {names}; a second copy of a project needs its own -name')
        )
        if not yes:
            confirm()


def _job_file_in(folder: Path) -> str:
    """The only job file of a folder that has no Compose file. Raises: InvalidInput."""
    files = next(filter(None, (sorted(folder.glob(pattern)) for pattern in _JOB_FILES)), [])
    if not files:
        raise InvalidInput(
            f"{folder.resolve()} has no compose.yaml and no job file; `encamp help deploy` shows the few lines that "
            "a project with a Dockerfile needs"
        )
    if len(files) > 1:
        raise InvalidInput(
            f"{folder.resolve()} has several job files; name one, as in `encamp deploy {files[0]}`"
        )
    return str(files[0])


def _prepare_job(session: Session, job: Job, file: str, options: ImageOptions) -> Job:
    folder = Path(file).parent
    images = (task.pinnable_image for task in job.tasks)
    names = {name for name in images if name.startswith(UPLOAD_SCHEME) and name.count(":") == 1}
    builds = [
        Build(name, (), str(folder), (), inline="", environment={}, tries_pull=False, is_always=True)
        for name in sorted(names)
        if (folder / "Dockerfile").is_file()
    ]
    if len(builds) > 1:
        raise InvalidInput(
            f"one Dockerfile cannot build both {builds[0].image} and {builds[1].image}; upload the others with "
            "`encamp image push NAME:TAG`, and name them with their tags"
        )
    with Shipment(session, job, None, options, builds) as shipment:
        shipment.build()
        return shipment.pin()
