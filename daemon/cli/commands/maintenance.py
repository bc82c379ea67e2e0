"""`encamp maintenance`."""

import shlex
import time
from typing import Any, BinaryIO

import click

from daemon.api import ingress as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, targets
from daemon.cli.terminal.text import clean
from daemon.model.errors import InvalidInput
from daemon.model.networking.maintenance import PAGE_BYTES_MAX
from daemon.model.suggestions import in_namespace
from daemon.model.text import text_of
from daemon.model.wording import some_names

_CONFIRM_S, _POLL_S = 10.0, 0.1
_job_argument = click.argument("job", shell_complete=complete.jobs)


def _locate(session: Session, typed: str) -> dict[str, Any]:
    """The fields that name the job. Raises: NotFound, InvalidInput."""
    stub, group = targets.locate(session, typed)
    if group:
        raise InvalidInput("a page is for all routes of a job; name the job without a group")
    return {"job_id": stub.id, "namespace": stub.namespace}


def _read(file: BinaryIO | None) -> str:
    """Raises: InvalidInput."""
    if file is None:
        return ""
    content = file.read(PAGE_BYTES_MAX + 1)
    if not 0 < len(content) <= PAGE_BYTES_MAX:
        raise InvalidInput(f"a page must not be empty, and can have at most {PAGE_BYTES_MAX // 1024} KiB")
    return text_of("the page", content)


def _outdated_nodes(session: Session, named: dict[str, Any]) -> list[str]:
    routes = session.call(api.ROUTE_LIST, job=named["job_id"], namespace=named["namespace"]).routes
    return sorted({name for route in routes for name in route.outdated_nodes})


def _confirm(session: Session, named: dict[str, Any], text: str) -> int:
    """Wait for the ingress nodes, and print the result. Returns the exit code."""
    until_s = time.monotonic() + _CONFIRM_S
    while (outdated := _outdated_nodes(session, named)) and time.monotonic() < until_s:
        time.sleep(_POLL_S)
    session.console.line(clean(text))
    if not outdated:
        return 0
    session.console.warn(
        f"the ingress node {some_names(outdated)} has not confirmed that; see `encamp route list`"
    )
    return 2


@command(
    "on", example="encamp maintenance on shop\nencamp maintenance on -page down.html -allow 10.0.0.0/8 shop"
)
@_job_argument
@option(
    "-page", "file", type=click.File("rb"), metavar="FILE", help="The page: HTML in UTF-8, of at most 64 KiB."
)
@option(
    "-allow", multiple=True, metavar="NETWORK", help="Let clients in this network through. Can be repeated."
)
@with_session
def on(session: Session, job: str, file: BinaryIO | None, allow: tuple[str, ...]) -> int:
    """Respond to the requests of a job's routes with a page and the status 503, also while the job is stopped.

    Its tasks keep running, and open connections stay. Repeating the command replaces both options. Exits 2 if an
    ingress node has not confirmed the change.
    """
    named = _locate(session, job)
    session.call(api.JOB_MAINTENANCE, **named, enabled=True, page=_read(file), allow=allow)
    ending = in_namespace(f"`encamp maintenance off {shlex.quote(named['job_id'])}`", named["namespace"])
    return _confirm(session, named, f'Job "{named["job_id"]}" is in maintenance; {ending} ends it.')


@command("off", example="encamp maintenance off shop")
@_job_argument
@with_session
def off(session: Session, job: str) -> int:
    """Send the requests of a job's routes to its instances again. Exits 2 if an ingress node has not confirmed that."""
    named = _locate(session, job)
    session.call(api.JOB_MAINTENANCE, **named)
    return _confirm(session, named, f'Job "{named["job_id"]}" is out of maintenance.')


@command("page", example="encamp maintenance page shop sorry.html\nencamp maintenance page -remove shop")
@_job_argument
@click.argument("file", type=click.File("rb"), required=False)
@option("-remove", is_flag=True, help="Use the plain page again.")
@with_session
def page(session: Session, job: str, file: BinaryIO | None, remove: bool) -> int:
    """Set the page that a job's routes show whenever they have no instance, and in a maintenance without `-page`.

    FILE is HTML in UTF-8, of at most 64 KiB. Exits 2 if an ingress node has not confirmed the change.
    """
    if (file is not None) == remove:
        raise InvalidInput("give either a file or -remove")
    named = _locate(session, job)
    session.call(api.JOB_OUTAGE_PAGE, **named, page=_read(file))
    which = "the plain page" if remove else "this page"
    return _confirm(
        session, named, f'Without an instance, the routes of job "{named["job_id"]}" show {which}.'
    )
