"""`encamp job plan`."""

import shlex
from typing import Any

from daemon.cli import job_file
from daemon.cli.connection import connect
from daemon.cli.framework import command, current_console, current_settings, option, verbose_option
from daemon.cli.release.dry_run import DryRun
from daemon.cli.release.lost_values import value_options
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.views import plan as view

CHANGES = 1
FAILED = 255


@command("plan", example="encamp job plan web.hcl", error_code=FAILED)
@job_file.file_options
@value_options
@job_file.discard_option
@job_file.share_data_option
@option("-diff/-no-diff", "diff", default=True, help="Show the changes to the job. Default: yes.")
@option("-json-output", is_flag=True, help="Print the result as JSON.")
@verbose_option
def plan(file: str, diff: bool, json_output: bool, verbose: bool, **given: Any) -> int:
    """Show what `job run` would change, and what could be placed, without submitting the job.

    A job, group or task that is added or removed is only named; -verbose shows its fields.

    Exits 0 when no allocation would change, 1 when some would be created, destroyed or moved, or could not be placed,
    and 255 on an error.
    """
    connect.share()
    settings = current_settings()
    console = current_console()
    options = ReleaseOptions(
        is_dry=True, shares_data=given.pop("shares_data"), unset=given.pop("unset"), mine=given.pop("mine")
    )
    loaded = job_file.load(console, settings, file=file, **given)
    with connect.session(settings, console) as session:
        run = DryRun(session, loaded, options)
        changes = bool(run.writes)
        for region, whole in run.answers(with_diff=diff or json_output):
            answer = run.printable(whole)
            changes = changes or bool(view.changes(answer.annotations) or answer.failed_tg_allocs)
            if json_output:
                console.json(answer)
                continue
            for warning in answer.warnings:
                console.warn(warning)
            if loaded.job.multiregion is None:
                shown = file if file == "-" else shlex.quote(file)
                console.lines(
                    view.plan(answer, shown, verbose=verbose, with_diff=diff, is_refused=run.is_refused)
                )
            else:
                # a job has another index in each region
                console.section(f'Region "{region}"', view.dry_run(answer, verbose=verbose, with_diff=diff))
    return CHANGES if changes else 0
