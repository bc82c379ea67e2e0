"""`encamp db`."""

import time
from typing import Any

import click

from daemon.api import databases as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, targets
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean
from daemon.cli.views import databases as views
from daemon.model.errors import InvalidInput

_HANDOVER_S, _POLL_S = 60.0, 0.2
_target_argument = click.argument("target", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
_node_option = option(
    "-node", default="", metavar="NAME", help="The node of the standby. Default: the best one."
)


def _locate(session: Session, typed: str) -> dict[str, Any]:
    """The fields that name the database. Raises: NotFound, InvalidInput."""
    stub, group = targets.locate(session, typed)
    return {"job_id": stub.id, "namespace": stub.namespace, "group": group}


@command("status", example="encamp db status shop/db")
@_target_argument
@json_option
@with_session
def status(session: Session, target: str, as_json: bool) -> int:
    """Show the primary and the standbys of a database, and whether a failover would lose anything.

    Exits 2 if it takes no writes, or asks for a standby and has none that could take over without a loss.
    """
    databases = session.call(api.DATABASE_STATUS, **_locate(session, target)).databases
    session.show(databases, views.status(databases), as_json=as_json)
    return 0 if all(database.is_protected for database in databases) else 2


@command("switchover", example="encamp db switchover shop/db")
@_target_argument
@_node_option
@with_session
def switchover(session: Session, target: str, node: str) -> int:
    """Make a standby the primary, without a loss. Clients are disconnected, and can write again in a few seconds.

    Exits 2 if the standby has not taken over within a minute.
    """
    named = _locate(session, target)
    return _await_primary(session, named, session.call(api.DATABASE_HANDOVER, **named, node=node))


@command("promote", example="encamp db promote -force shop/db")
@_target_argument
@option("-force", is_flag=True, help="Accept that commits may be lost. Required.")
@_node_option
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@with_session
def promote(session: Session, target: str, force: bool, node: str, yes: bool) -> int:
    """Make a standby the primary although it may lack commits, when the instances that have all of them are gone.

    It first says what is given up. Exits 2 if the standby has not taken over within a minute.
    """
    named = _locate(session, target)
    plan = session.call(api.DATABASE_HANDOVER, **named, node=node, force=True, dry_run=True)
    effect = clean(f"Promoting the standby on {plan.node_name} gives up {plan.loss or 'nothing'}.")
    if not force:
        raise InvalidInput(f"{effect} Add -force to go on")
    session.console.line(effect)
    if not yes:
        confirm("Promote it?", "nothing was changed; add -yes")
    return _await_primary(
        session, named, session.call(api.DATABASE_HANDOVER, **named, node=plan.node_name, force=True)
    )


def _await_primary(session: Session, named: dict[str, Any], handover: api.HandoverResponse) -> int:
    """Returns the exit code."""
    named = named | {"group": handover.group}
    until_s = time.monotonic() + _HANDOVER_S
    while True:
        [database] = session.call(api.DATABASE_STATUS, **named).databases
        primaries = {each.node_name for each in database.instances if each.is_primary}
        if database.is_writable and handover.node_name in primaries:
            session.console.line(clean(f"The primary is now on {handover.node_name}."))
            return 0
        if time.monotonic() >= until_s:
            session.console.warn(
                f"the standby on {handover.node_name} has not taken over. {database.verdict}"
            )
            return 2
        time.sleep(_POLL_S)
