"""`encamp deploy`: from a folder to a running release."""

import os
from pathlib import Path
from typing import Any

import click

from daemon.api.autopilot import SERVER_MEMBERS
from daemon.api.releases import JOB_RELEASES
from daemon.cli import job_file
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.durations import DURATION
from daemon.cli.following.follow import FOLLOW_S, require_verdicts
from daemon.cli.framework import command, current_console, current_settings, option, verbose_option
from daemon.cli.project_folder import any_branch_option
from daemon.cli.release.choice import release_of
from daemon.cli.release.colleagues import Colleagues, is_overtaken
from daemon.cli.release.lost_values import value_options
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.release.submission import submit
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
lazy from daemon.cli.release.dry_run import DryRun
lazy from daemon.cli.views import plan as view

_JOB_FILES = ("*.nomad.hcl", "*.nomad", "*.hcl")


@command(
    "deploy",
    example="encamp deploy\nencamp deploy -to staging ~/shop\nencamp deploy -to production -from staging",
)
@job_file.file_options
@option(
    "-from",
    "source",
    default="",
    metavar="NAME",
    help="Take the images and the commit of this environment; build nothing.",
)
@any_branch_option
@job_file.pull_option
@option("-now", is_flag=True, help="Supersede a release that is under way, instead of waiting for it.")
@option("-yes", is_flag=True, help="Ask no question, also if a host name or a commit would be lost.")
@option("-dry-run", is_flag=True, help="Only show what would change. Builds nothing.")
@job_file.adopt_option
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
@value_options
@job_file.discard_option
@job_file.share_data_option
@job_file.prefer_option
@option("-json-output", is_flag=True, help="Print the result as JSON. Progress goes to stderr.")
@verbose_option
def deploy(file: str, dry_run: bool, adopts: bool, **wishes: Any) -> int:
    """Build a project's images, upload them to the cluster, and release them.

    FILE is a Compose file, a job file, or a folder with one of them; by default the current folder. The new version
    records exactly which images it runs. Images that are not built stay as they are, unless their names have changed,
    or with -pull. In a job file, an image `upload://NAME` without a tag is built from the Dockerfile beside it.

    Exits 0 when all services are healthy, 2 when something could not be placed or a route needs an operator's step,
    and 1 on any other failure. With -dry-run, it exits 1 if the release would be refused. With -verbose, it ends with
    where its time has gone.
    """
    connect.share()
    settings = current_settings()
    console = current_console()
    console.progress_to_stderr = bool(wishes["json_output"])
    if adopts and wishes["detach"]:
        raise InvalidInput("-adopt must see the job become healthy; leave out -detach")
    options = ReleaseOptions(
        is_deploy=True,
        source=wishes.pop("source"),
        any_branch=wishes.pop("any_branch"),
        is_dry=dry_run,
        builds=True,
        pins=True,
        adopts=adopts,
        follows=not wishes["detach"],
        pulls=wishes.pop("pull"),
        backs_up=wishes.pop("backup"),
        prefer=wishes.pop("prefer") or "",
        shares_data=wishes.pop("shares_data"),
        unset=wishes.pop("unset"),
        mine=wishes.pop("mine"),
        yes=wishes.pop("yes"),
    )
    given = {name: wishes.pop(name) for name in (*job_file.OPTIONS, "discards")}
    if os.path.isdir(file):
        file = _job_file_in(Path(file))
    colleagues = Colleagues(yes=options.yes, supersedes=wishes.pop("now"), limit_s=wishes["timeout_s"])
    if wishes["verbose"]:
        click.get_current_context().call_on_close(lambda: console.progress(console.stopwatch.lines()))
    while True:
        with console.stopwatch.part("connecting, and reading the files"):
            loaded = job_file.load(console, settings, file=file, adopts=adopts, **given)
        with connect.session(settings, console) as session:
            if dry_run:
                return _show(session, DryRun(session, loaded, options), wishes)
            try:
                return _release(session, loaded, options, colleagues, wishes)
            except Conflict as refusal:
                if file == "-" or not is_overtaken(refusal):
                    raise
        console.progress([f'==> "{loaded.job.id}" has changed meanwhile, so this release begins again'])


def _release(
    session: Session,
    loaded: job_file.Loaded,
    options: ReleaseOptions,
    colleagues: Colleagues,
    wishes: dict[str, Any],
) -> int:
    def send(job: Job) -> int:
        session.console.progress([f'==> Releasing "{job.id}"'])
        fixed: dict[str, Any] = {"check_index": None, "wait": False, "until": "promotable", "priority": None}
        with session.console.stopwatch.part("rollout, until it is healthy"):
            return submit(session, job, loaded.source, is_brief=True, follows_revert=True, **fixed, **wishes)

    with release_of(session, loaded, options) as release:
        with session.reading():
            session.begin(SERVER_MEMBERS)
            session.begin(JOB_RELEASES, id=loaded.job.id, namespace=loaded.job.namespace)
            release.ask_ahead()
            require_verdicts(session)
            release.check()
            colleagues.look(session, loaded.job, Path(loaded.file).parent, release.tip)
        with session.console.stopwatch.part("other releases"):
            return release.submit_in_turn(send, colleagues)


def _show(session: Session, run: DryRun, wishes: dict[str, Any]) -> int:
    for _, answer in run.answers(with_diff=True):
        printable = run.printable(answer)
        for warning in answer.warnings:
            session.console.warn(warning)
        if wishes["json_output"]:
            session.console.json(printable)
        else:
            session.console.lines(view.dry_run(printable, verbose=wishes["verbose"], with_diff=True))
    return int(run.is_refused)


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
