"""`encamp rollback`."""

from typing import Any

import click

from daemon.api.deployments import JOB_ROLLBACK_PLAN, RollbackPlan
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.release.revert import Revert, data_options
from daemon.model.errors import Conflict


@command(
    "rollback", example="encamp rollback shop\nencamp rollback -with-data shop\nencamp rollback -dry-run shop"
)
@click.argument("job", shell_complete=complete.jobs)
@data_options
@option("-version", type=int, default=None, help="Go on only if it would return to this version.")
@option("-prior-version", "prior", type=int, default=None, help="Go on only if this is the current version.")
@option("-detach", is_flag=True, help="Do not follow the release.")
@verbose_option
@json_option
@with_session
def rollback(session: Session, /, job: str, version: int | None, prior: int | None, **options: Any) -> int:
    """Undo the last release: return to the last stable version before it.

    The job keeps its numbers of replicas, its values and, without -with-data, its data. If the last change was only
    one of values, those return instead. Migrations do not run again. A second rollback changes nothing, and only
    follows the first. To choose the version, use `encamp job revert`.
    """
    session, stub = resolve.exact_job(session, job, "a rollback")
    revert = Revert(session=session, stub=stub, is_brief=True, **options)

    def ask_for_plan() -> RollbackPlan:
        plan = session.call(
            JOB_ROLLBACK_PLAN, id=stub.id, with_data=revert.with_data, namespace=stub.namespace
        )
        if version not in (None, plan.job.version) or prior not in (None, plan.current_version):
            raise Conflict(
                f'nothing was changed: job "{stub.id}" would now go from version {plan.current_version} back to '
                f"version {plan.job.version}; look at its differences again"
            )
        return plan

    return revert.planned(ask_for_plan, preserve_counts=True)
