"""`encamp job run`: submits a job file, then follows the job until it is healthy, placed or complete."""

from functools import partial
from typing import Any

import click

from daemon.cli import job_file
from daemon.cli.connection import connect
from daemon.cli.durations import DURATION
from daemon.cli.following.follow import FOLLOW_S, require_verdicts
from daemon.cli.framework import (
    command,
    current_console,
    current_settings,
    eval_priority_option,
    option,
    verbose_option,
)
from daemon.cli.project_folder import any_branch_option
from daemon.cli.release.choice import release_of
from daemon.cli.release.lost_values import value_options
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.release.submission import submit
from daemon.model.errors import InvalidInput


@command(
    "run",
    example="encamp job run -var image=web:2 web.hcl\nencamp job run -wait batch.hcl",
)
@job_file.file_options
@any_branch_option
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
@job_file.adopt_option
@option("-build", is_flag=True, help="Compose: build images even if your engine has them.")
@option("-pin", is_flag=True, help="Record what the names of the images stand for. Compose: always done.")
@job_file.pull_option
@value_options
@job_file.discard_option
@job_file.share_data_option
@job_file.prefer_option
@option("-yes", is_flag=True, help="Compose: ask no question.")
@option("-output", is_flag=True, help="Print the job as JSON, and do not submit it.")
@option("-json-output", is_flag=True, help="Print the result as JSON. Progress goes to stderr.")
@verbose_option
def run(
    file: str,
    output: bool,
    adopts: bool,
    shares_data: bool,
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
    submitted, and the rest is placed when capacity becomes available. Exits 2 too when a route needs an operator's
    step. Exits 1 on any other failure, and 130 after Ctrl-C, which leaves the job submitted.
    """
    connect.share()
    settings = current_settings()
    console = current_console()
    console.progress_to_stderr = bool(wishes["json_output"])
    given = {name: wishes.pop(name) for name in job_file.OPTIONS}
    if adopts and (wishes["detach"] or output):
        raise InvalidInput("-adopt must see the job become healthy; leave out -detach and -output")
    given |= {"adopts": adopts, "discards": wishes.pop("discards")}
    loaded = job_file.load(console, settings, file=file, is_offline=output, **given)
    is_project = loaded.plan is not None
    if build and not (loaded.plan and loaded.plan.builds):
        console.warn("-build has no effect: the file has no image to build")
    if prefer and (adopts or not is_project):
        console.warn("-prefer has no effect: it is for updates of a Compose project")
    if output:
        console.json({"Job": loaded.job})
        return 0
    options = ReleaseOptions(
        builds=build,
        any_branch=wishes.pop("any_branch"),
        pulls=pull,
        pins=pin or pull,
        adopts=adopts,
        prefer=prefer or "",
        check_index=wishes["check_index"],
        follows=not wishes["detach"],
        shares_data=shares_data,
        unset=wishes.pop("unset"),
        mine=wishes.pop("mine"),
        yes=yes,
    )
    # scripts may read the lines about evaluations and allocations
    is_brief = is_project and console.is_terminal and not wishes["wait"]
    with connect.session(settings, console) as session, release_of(session, loaded, options) as release:
        require_verdicts(session)
        return release.submit(
            partial(
                submit, session, source=loaded.source, is_brief=is_brief, follows_revert=is_project, **wishes
            )
        )
