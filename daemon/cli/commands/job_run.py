"""`encamp job run`: submits a job file, then follows the job until it is healthy, placed or complete."""

import os
from typing import Any

import click

from daemon.cli import connect, job_file
from daemon.cli.console import Console
from daemon.cli.durations import DURATION
from daemon.cli.framework import command, eval_priority_option, option, settings_of, verbose_option
from daemon.cli.submission import FOLLOW_S, prepare_project, submit, with_commit
from daemon.cli.uploads.folders import upload_folders
from daemon.model.errors import InvalidInput
lazy from daemon.cli.compose.adoption import Adoption
lazy from daemon.cli.compose.rights import require_rights
lazy from daemon.cli.compose.updates import require_admission
lazy from daemon.cli.images.shipment import ImageOptions, Shipment


@command(
    "run",
    example="encamp job run -var image=web:2 web.hcl\nencamp job run -wait batch.hcl",
)
@job_file.file_options
@option(
    "-check-index",
    type=click.IntRange(min=0),
    default=None,
    metavar="N",
    help="Submit only if the job's modify index is N. 0: only if the job is new.",
)
@option("-detach", is_flag=True, help="Do not follow the job.")
@option("-wait", is_flag=True, help="Batch jobs: wait until the job is complete, not only placed.")
@option(
    "-until",
    type=click.Choice(["promotable", "healthy"]),
    default="promotable",
    help="With canaries: follow until they can be promoted, or until all allocations are healthy. Default: promotable.",
)
@option(
    "-timeout",
    "timeout_s",
    type=DURATION,
    default=FOLLOW_S,
    metavar="TIME",
    help="Maximum time to follow the job, for example 5m. Default: 24h.",
)
@eval_priority_option
@option("-preserve-counts", is_flag=True, help="Keep the current counts of the groups.")
@option("-adopt", is_flag=True, help="Compose: take over the project with its data from Docker Compose.")
@option("-build", is_flag=True, help="Compose: build images even if your engine has them.")
@option("-pin", is_flag=True, help="Record what the names of the images stand for. Compose: always done.")
@job_file.pull_option
@job_file.discard_option
@job_file.prefer_option
@option("-yes", is_flag=True, help="With -adopt: do not ask for confirmation.")
@option("-output", is_flag=True, help="Print the job as JSON, and do not submit it.")
@option("-json-output", is_flag=True, help="Print the result as JSON. Progress goes to stderr.")
@verbose_option
@click.pass_context
def run(
    ctx: click.Context,
    /,
    file: str,
    output: bool,
    adopt: bool,
    build: bool,
    pin: bool,
    pull: bool,
    yes: bool,
    prefer: str | None,
    **wishes: Any,
) -> int:
    """Submit a job file or a Compose file, and follow the job until it has reached the requested state.

    A service or system job has reached it when all allocations are healthy, that is, when their tasks have run for
    min_healthy_time, or when canaries wait for promotion. A deployment that fails or is reverted counts as a failure. A
    batch job has reached it when everything is placed, or, with -wait, when the job is complete. FILE may be `-` for
    stdin.

    Exits 0 only when the job has reached that state. Exits 2 when something could not be placed: the job stays
    submitted, and the rest is placed when capacity becomes available. Exits 1 on any other failure, and 130 after
    Ctrl-C, which leaves the job submitted.
    """
    settings = settings_of(ctx)
    settings.merge_environment(os.environ)
    console = Console(settings.color)
    console.progress_to_stderr = bool(wishes["json_output"])
    given = {name: wishes.pop(name) for name in job_file.OPTIONS}
    if adopt and (wishes["detach"] or output):
        raise InvalidInput("-adopt must see the job become healthy; leave out -detach and -output")
    given |= {"adopts": adopt, "discards": wishes.pop("discards")}
    job, source, needs = job_file.load(console, settings, file=file, is_offline=output, **given)
    if build and not (needs and needs.builds):
        console.warn("-build has no effect: the file has no image to build")
    if prefer and (needs is None or adopt):
        console.warn("-prefer has no effect: it is for updates of a Compose project")
    if output:
        console.json({"Job": job})
        return 0
    with connect.session(settings, console) as session:
        job = upload_folders(session, job, file)
        if needs is None and not (pin or pull):
            return submit(session, job, source, **wishes)
        options = ImageOptions(builds=build, pulls=pull)
        if build or pin:
            job = with_commit(job, file)
        if needs is None:
            return submit(session, Shipment(session, job, None, options).pin(), source, **wishes)
        if adopt:
            adoption = Adoption(session, job, needs)
            adoption.confirm(yes=yes)
            return adoption.run(source, lambda each: submit(session, each, source, **wishes), options)
        require_rights(session, job, needs, follows=not wishes["detach"])
        require_admission(session, job, wishes["check_index"])
        job, source = prepare_project(session, job, source, needs, options, prefer or "")
        # scripts may read the lines about evaluations and allocations
        is_brief = console.is_terminal and not wishes["wait"]
        return submit(session, job, source, is_brief=is_brief, **wishes)
