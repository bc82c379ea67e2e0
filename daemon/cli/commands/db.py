"""`encamp db`."""

import time
from datetime import datetime
from typing import Any

import click

from daemon.api import databases as api
from daemon.api.operation import Operation
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.volume_follow import await_backup, follow
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, targets
from daemon.cli.moments import past_moment
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean, iso
from daemon.cli.views import databases as views
from daemon.model.errors import Conflict, InvalidInput

_HANDOVER_S, _POLL_S = 60.0, 0.2
_ARCHIVE_S, _REPLAY_S = 180.0, 900.0
_yes_option = option("-yes", is_flag=True, help="Do not ask for confirmation.")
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

    Exits 2 if it takes no writes, a standby that it asks for cannot take over safely, or its archive is failing.
    """
    databases = session.call(api.DATABASE_STATUS, **_locate(session, target)).databases
    session.show(databases, views.status(databases), as_json=as_json)
    return 0 if all(each.is_protected and not each.is_archive_failing for each in databases) else 2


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
@_yes_option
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


@command("restore", example='encamp db restore shop/db -to "14:02"')
@_target_argument
@option(
    "-to", "moment", required=True, metavar="TIME", help="A time, or a date and a time; local by default."
)
@_yes_option
@with_session
def restore(session: Session, target: str, moment: str, yes: bool) -> None:
    """Return a database to a moment of the past, from its base backups and its archived log.

    It first shows the full date and zone. The replaced data stays until you delete it, and other volumes keep theirs.
    """
    at = past_moment(moment, datetime.now())
    fields = _locate(session, target) | {"time_ns": round(at.timestamp() * 1e6) * 1000}
    plan = session.call(api.DATABASE_RESTORE, **fields, dry_run=True)
    name = f"{fields['job_id']}/{plan.group}"
    session.console.line(
        clean(f"{name} returns to {at:%A}, {at.isoformat(' ')} ({at:%Z}), and loses later commits.")
    )
    if not yes:
        confirm("Restore it? The replaced data is kept.", "nothing was changed; add -yes")
    until_s = time.monotonic() + _ARCHIVE_S
    with session.console.patience("the archive to reach that time"):
        while session.call(api.DATABASE_RESTORE, **fields, dry_run=True).is_awaited:
            if time.monotonic() > until_s:
                raise Conflict(f"the archive has not reached that time; see `encamp db status {name}`")
            time.sleep(1)
    _replace_data(session, api.DATABASE_RESTORE, fields, plan)


@command("copy", example="encamp db copy shop/db shop/db@staging")
@click.argument("source", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@_target_argument
@_yes_option
@with_session
def copy(session: Session, source: str, target: str, yes: bool) -> None:
    """Replace the second database by a copy of the first, from the backups and the archived log of that.

    The copy has the second one's POSTGRES_USER, password and archive. Other roles lose their passwords. The replaced
    data stays until you delete it.
    """
    original = _locate(session, source)
    fields = _locate(session, target) | {f"source_{key}": value for key, value in original.items()}
    plan = session.call(api.DATABASE_COPY, **fields, dry_run=True)
    name = f"{fields['job_id']}/{plan.group}@{fields['namespace']}"
    session.console.line(
        clean(f"{name} gets the data that {source} had at {iso(plan.time_ns)}, or a little later.")
    )
    if not yes:
        confirm("Replace its data? The replaced data is kept.", "nothing was changed; add -yes")
    _replace_data(session, api.DATABASE_COPY, fields, plan)


def _replace_data(
    session: Session, operation: Operation[Any, Any], fields: dict[str, Any], plan: api.DatabaseRestorePlan
) -> None:
    """Raises: Conflict."""
    namespace = fields["namespace"]
    await_backup(session, plan.volume_id, namespace)
    session.call(operation, **fields)
    follow(session, plan.volume_id[:8], detach=False, namespace=namespace)
    named = {"job_id": fields["job_id"], "namespace": namespace, "group": plan.group}
    until_s = time.monotonic() + _REPLAY_S
    with session.console.patience("the database to replay its log"):
        while not session.call(api.DATABASE_STATUS, **named).databases[0].is_writable:
            if time.monotonic() > until_s:
                logs = f"encamp logs {fields['job_id']}/{plan.group}"
                raise Conflict(f"the data is in place, but the database takes no writes yet; see `{logs}`")
            time.sleep(_POLL_S)
    session.console.line("The database takes writes again.")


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
