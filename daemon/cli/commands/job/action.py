"""`encamp job action`: runs a command that the job file names."""

import click

from daemon.cli.commands.alloc.exec import run
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import alloc_choice, complete
from daemon.model.errors import InvalidInput, NotFound


@command(
    "action",
    example="encamp job action -job web flush-cache\nencamp action -allocation 8a1f -task server migrate",
)
@click.argument("action", default="")
@complete.job_option("The job that has the action.")
@option("-group", default="", help="Use an allocation of this group.")
@option("-task", default="", help="The task, if several have such an action.")
@option(
    "-allocation",
    "alloc",
    default="",
    metavar="ALLOC",
    help="Use this allocation.",
    shell_complete=complete.allocs,
)
@with_session
def action(session: Session, action: str, job: str, group: str, task: str, alloc: str) -> int:
    """Run an action in a running task, and exit with its exit code. Without a name, list the actions of the job."""
    if not job and not alloc:
        raise InvalidInput("specify -job JOB or -allocation ALLOC")
    chosen, spec = alloc_choice.choose(session, alloc or job, job=not alloc, group=group, task=task)
    found = spec.group(chosen.task_group) if spec is not None else None
    tasks = [each for each in (found.tasks if found is not None else ()) if task in ("", each.name)]
    names = sorted({each.name for one in tasks for each in one.actions})
    if not action:
        session.console.lines(names or ["No actions"])
        return 0
    having = [one.name for one in tasks if any(each.name == action for each in one.actions)]
    if not having:
        raise NotFound(f"there is no action {action!r} here; there are: {', '.join(names) or 'none'}")
    if len(having) > 1:
        raise InvalidInput(
            f"several tasks have an action {action!r}; select one with -task: {', '.join(having)}"
        )
    return run(session, chosen, having[0], action=action)
