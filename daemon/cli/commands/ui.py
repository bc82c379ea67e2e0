"""`encamp ui`: opens the web page."""

from contextlib import suppress
from urllib.parse import quote, urlencode

import click

from daemon.api.acl import ONE_TIME_CREATE, POLICY_LIST
from daemon.api.agent import AGENT_HEALTH
from daemon.cli.connection.http_url import reachable
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.oidc_callback import open_browser
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied, Unavailable


@command("ui", example="encamp ui\nencamp ui web\nencamp ui -show-url 4f1c9a02")
@click.argument("name", required=False, default="", shell_complete=complete.jobs)
@option("-show-url", is_flag=True, help="Only print the URL.")
@option(
    "-authenticate",
    "_authenticate",
    is_flag=True,
    help="Accepted for Nomad compatibility: the token is always used.",
)
@with_session
def ui(session: Session, name: str, show_url: bool, _authenticate: bool) -> None:
    """Open the web UI in a browser: the overview, or the job, allocation or node NAME.

    With an ACL token, the URL has a one-time token that signs you in. It works once, within ten minutes.
    """
    settings = session.settings
    base = session.address if session.address.startswith(("http://", "https://")) else _of_agent(session)
    url = f"{base.rstrip('/')}/ui/{_view(session, name) if name else ''}"
    query = {"region": settings.region, "ott": _one_time_token(session)}
    if given := {key: value for key, value in query.items() if value}:
        url += f"?{urlencode(given)}"
    session.console.lines([url])
    if not show_url:
        open_browser(url)


def _of_agent(session: Session) -> str:
    """Where this machine reaches the HTTP API of the agent. Raises: Unavailable."""
    url = session.call(AGENT_HEALTH).http_url
    if not url:
        raise Unavailable(
            "the agent serves no web UI: it has `enabled = false` in its `ui` or `http` block, or "
            "could not open ports.http; its log says which"
        )
    return reachable(url, session.address)


def _view(session: Session, name: str) -> str:
    """The path of the view of an object. Raises: NotFound."""
    with suppress(NotFound, PermissionDenied):
        job = resolve.job(session, name)
        return f"jobs/{quote(job.id, safe='')}@{job.namespace}"
    with suppress(NotFound, PermissionDenied):
        return f"allocations/{resolve.allocation(session, name).id}"
    with suppress(NotFound, PermissionDenied):
        return f"clients/{resolve.node(session, name).id}"
    raise NotFound(
        f"{name!r} is not a job, allocation or node that you may read; `encamp ui` opens the overview"
    )


def _one_time_token(session: Session) -> str:
    if not session.settings.token:
        with suppress(InvalidInput, PermissionDenied, NotFound):
            # only a cluster with ACLs has policies
            session.call(POLICY_LIST)
            session.console.warn(
                "the URL does not sign you in, because a browser can use neither a key nor the agent's socket; "
                "use a -context with a token, or set ENCAMP_TOKEN to one from `encamp acl token create`"
            )
        return ""
    try:
        return session.call(ONE_TIME_CREATE).one_time_secret_id
    except (InvalidInput, PermissionDenied) as error:
        if error.details.get("reason") != "acl_disabled":
            raise
        return ""
