"""`encamp job why`: explains why something is not running."""

import time

from msgspec.structs import replace

from daemon.api.jobs import JOB_WHY
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.lookup import targets
from daemon.cli.project_folder import job_argument
from daemon.cli.views.failures import recent
from daemon.cli.views.why import why as view


@command("why", example="encamp job why web")
@job_argument(metavar="JOB[/GROUP]")
@json_option
@with_session
def why(session: Session, job: str, as_json: bool) -> None:
    """Explain why a job, or a part of it, is not running.

    For each group: how many nodes each constraint or resource excluded, which node came closest, and which single
    change would allow the placement. Always exits 0; with -json, the field "Ok" is true if the whole job runs.
    """
    stub, group_name = targets.locate(session, job)
    answer = session.call(JOB_WHY, id=stub.id, namespace=stub.namespace)
    if group_name:
        answer = replace(answer, groups=tuple(group for group in answer.groups if group.group == group_name))
    session.show(
        answer, [*view(answer), *recent(answer.id, answer.failures, time.time_ns())], as_json=as_json
    )
