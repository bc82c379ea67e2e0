"""`encamp job rehearse`: begins a rehearsal, which the servers carry out, and follows it."""

import shlex
import time
from contextlib import suppress
from functools import partial
from typing import Any

import click

from daemon.api.jobs import JOB_GET
from daemon.api.rehearsals import REHEARSAL_CANCEL, REHEARSAL_LIST, REHEARSE
from daemon.cli import job_file
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, current_console, current_settings, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.outage import OUTAGE, insist
from daemon.cli.terminal.text import clean
from daemon.cli.views import rehearsals as view
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.rehearsal import DEFAULT_TIMEOUT_NS, Rehearsal, Result, Stage
lazy from daemon.cli.release.choice import release_of
lazy from daemon.cli.release.options import ReleaseOptions

_BEGIN_S = 30.0
_WAIT_NS = 5 * NS_PER_S
#: how long the command goes on asking while no leader responds.
_PATIENCE_S = 60.0
_DOING = {
    Stage.RESTORING: "Restoring the newest backup on node {node_name}",
    Stage.STARTING: 'Starting the copy "{copy_id}"',
    Stage.SETTLING: "The copy is ready, and must stay so",
    Stage.ACTING: 'Running the action "{action}"',
    Stage.CLEANING: "Deleting the copy",
}


@command(
    "rehearse",
    example="encamp job rehearse shop\nencamp job rehearse -action count-orders shop\n"
    "encamp job rehearse -file compose.yaml shop",
)
@click.argument("job_id", metavar="JOB", shell_complete=complete.jobs)
@option("-action", default="", metavar="NAME", help="Run this action in the copy. It must succeed.")
@option("-file", default="", metavar="FILE", help="Try this job file or Compose file in place of the job.")
@job_file.var_file_option
@job_file.project_options
@job_file.pull_option
@option("-node", default="", metavar="NODE", help="Where the copy runs. Default: the node of the volumes.")
@duration_option(
    "-timeout",
    "Maximum time from the end of the restore to the end of the action. Default: 30m.",
    default_s=DEFAULT_TIMEOUT_NS / NS_PER_S,
)
@option("-status", is_flag=True, help="Begin none, but follow or show the job's latest rehearsal.")
@option("-cancel", is_flag=True, help="End the job's rehearsal, and delete its copy.")
@json_option
def rehearse(job_id: str, file: str, status: bool, cancel: bool, as_json: bool, **wishes: Any) -> int:
    """Restore the newest backup into an isolated copy of the job, wait for its migrations and checks, and delete it.

    Exits 0 if the rehearsal has passed, and 1 if not. Ctrl-C cancels it. If the command dies, the servers finish the
    rehearsal.
    """
    settings = current_settings()
    console = current_console()
    console.progress_to_stderr = as_json
    given = {name: wishes.pop(name, False) for name in job_file.OPTIONS}
    if (status or cancel) and (file or wishes["action"] or wishes["node"] or status == cancel):
        raise InvalidInput("-status and -cancel begin no rehearsal; use one of them alone")
    if not file and (any(given.values()) or wishes["pull"]):
        raise InvalidInput("the options for files and images need -file")
    loaded = job_file.load(console, settings, file=file, **given) if file else None
    with connect.session(settings, console) as connected:
        session, job_id = resolve.in_namespace(connected, job_id)
        upgrade = None
        if loaded is not None:
            job = loaded.job
            if job.id != job_id:
                raise InvalidInput(
                    f'{file} has the job "{job.id}", and not "{job_id}"; -name names a Compose project'
                )
            session = session.within(job.namespace)
            session.call(JOB_GET, id=job.id)
            options = ReleaseOptions(
                is_rehearsal=True, builds=True, pulls=wishes["pull"], pins=wishes["pull"]
            )
            with release_of(session, loaded, options) as release:
                upgrade = release.pin()
        if cancel:
            session.call(REHEARSAL_CANCEL, job_id=job_id)
        if status or cancel:
            rehearsal = _follow(session, job_id, _latest_index(session, job_id))
        else:
            rehearsal = _begin_and_follow(session, job_id, upgrade, wishes)
        session.show(rehearsal, view.report(rehearsal, time.time_ns()), as_json=as_json)
    return 0 if cancel or rehearsal.result is Result.PASSED else 1


def _latest_index(session: Session, job_id: str) -> int:
    """Raises: NotFound."""
    for row in session.call(REHEARSAL_LIST, job_id=job_id).jobs:
        if row.refusal:
            session.console.warn(f"the last scheduled rehearsal was refused: {clean(row.refusal)}")
        if row.rehearsals:
            return row.rehearsals[0].create_index
    raise NotFound(
        f'job "{job_id}" has not been rehearsed; `encamp job rehearse {shlex.quote(job_id)}` does that'
    )


def _begin_and_follow(
    session: Session, job_id: str, upgrade: Job | None, wishes: dict[str, Any]
) -> Rehearsal:
    # a caller that could not follow the rehearsal is refused before it begins
    session.call(REHEARSAL_LIST, job_id=job_id)
    answer = session.call(
        REHEARSE,
        job_id=job_id,
        upgrade=upgrade,
        action=wishes["action"],
        node=wishes["node"],
        timeout_ns=round(wishes["timeout_s"] * NS_PER_S),
        timeout_s=_BEGIN_S,
    )
    try:
        return _follow(session, job_id, answer.index)
    except KeyboardInterrupt:
        with suppress(Conflict):  # it has just ended
            session.call(REHEARSAL_CANCEL, job_id=job_id)
        session.console.note("\nThe rehearsal has ended, and the servers delete its copy.")
        raise


def _follow(session: Session, job_id: str, create_index: int) -> Rehearsal:
    """Until its copy is deleted. Raises: NotFound, and what the servers have raised for too long."""
    index = 0
    stage = None
    while True:
        ask = partial(
            session.call, REHEARSAL_LIST, job_id=job_id, min_query_index=index, max_query_time_ns=_WAIT_NS
        )
        try:
            answer = insist(ask, _PATIENCE_S)
        except OUTAGE:
            session.console.note("The servers go on with the rehearsal; -status follows it again.")
            raise
        index = answer.index
        known = {rehearsal.create_index: rehearsal for row in answer.jobs for rehearsal in row.rehearsals}
        if (rehearsal := known.get(create_index)) is None:
            raise NotFound(f'job "{job_id}" was purged, and its rehearsal with it')
        if not rehearsal.is_active:
            return rehearsal
        if rehearsal.stage is not stage:
            stage = rehearsal.stage
            facts = {name: getattr(rehearsal, name) for name in ("node_name", "copy_id", "action")}
            session.console.progress([f"==> {_DOING[stage].format(**facts)}"])
