"""`encamp status ID` for an id that is not that of a job."""

from contextlib import suppress

import click

from daemon.cli.commands import deployments, eval_status
from daemon.cli.commands.alloc import status as alloc_status
from daemon.cli.commands.node import status as node_status
from daemon.cli.connection.session import Session
from daemon.cli.lookup import resolve
from daemon.model.errors import NotFound, PermissionDenied


def show(session: Session, typed: str, **options: bool) -> bool:
    """Show the allocation, node, evaluation or deployment with this id or prefix. False if there is none."""
    kinds = (
        (resolve.allocation, alloc_status.status, "alloc"),
        (resolve.node, node_status.status, "node"),
        (resolve.eval_id, eval_status.status, "evaluation"),
        (resolve.deployment, deployments.status, "deployment"),
    )
    for find, command, argument in kinds if len(typed) > 1 else ():
        with suppress(NotFound, PermissionDenied):
            find(session, typed)
            known = {each.name for each in command.params}
            given = {name: value for name, value in options.items() if name in known}
            click.get_current_context().invoke(command, **{argument: typed}, **given)
            return True
    return False
