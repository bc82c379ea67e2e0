"""`encamp login`: exchanges the proof of an identity provider for an ACL token."""

import os
import secrets
from urllib.parse import parse_qsl, urlsplit

import click

from daemon.api import login as api
from daemon.cli.commands.acl.login import given_text
from daemon.cli.connection import connect, contexts
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import contexts_path
from daemon.cli.framework import command, json_option, option, settings_of
from daemon.cli.terminal.text import clean
from daemon.cli.views.acl import token_lines
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.security.acl import Token
from daemon.model.security.login import AuthMethodStub
lazy from daemon.cli.oidc_callback import Callback, open_browser

#: the servers may have to ask the provider several times.
_CALL_S = 30.0


@command("login", example="encamp login -method sso\nencamp login -method ci -login-token @job.jwt -json")
@option(
    "-method", "name", metavar="NAME", default="", help="The auth method. Default: the one marked as default."
)
@option(
    "-login-token",
    metavar="JWT",
    default="",
    help="The token for a JWT method; @FILE reads a file, and - reads standard input.",
)
@option(
    "-oidc-callback-addr",
    "callback",
    metavar="HOST:PORT",
    default="localhost:4649",
    help="Where this command waits for the browser. Default: localhost:4649.",
)
@option("-save", is_flag=True, help="Store the token in the context, instead of printing it.")
@json_option
@click.pass_context
def login(ctx: click.Context, /, save: bool, as_json: bool, **options: str) -> None:
    """Log in with an auth method, and print the new ACL token. An OIDC method opens a browser.

    To use the token, set ENCAMP_TOKEN to its secret ID, or use -save.
    """
    # the usual reason for a login is that the token in the environment or the context has expired
    with connect.session(settings_of(ctx), without_token=True) as session:
        context = session.settings.context
        if save and not session.settings.has_context_address:
            raise click.UsageError(
                "-save needs a context, and no other address; `encamp context set` creates one."
            )
        method, token = _log_in(session, **options)
        if save:
            with contexts.editing(contexts_path(os.environ)) as found:
                found.get(context).token = token.secret_id
        shown = [f'Saved the token in the context "{context}".'] if save else token_lines(token)
        session.show(token, [f"Logged in with {method.type} and {method.name}", "", *shown], as_json=as_json)


def _log_in(session: Session, name: str, login_token: str, callback: str) -> tuple[AuthMethodStub, Token]:
    method = _method(session, name)
    if (method.type == "JWT") != bool(login_token):
        needs = "needs" if method.type == "JWT" else "uses a browser instead of"
        raise click.UsageError(
            f"The auth method {method.name} has the type {method.type}, and {needs} -login-token."
        )
    if login_token:
        jwt = given_text(login_token).strip()
        token = session.call(
            api.LOGIN, auth_method_name=method.name, login_token=jwt, timeout_s=_CALL_S
        ).token
    else:
        token = _with_browser(session, method.name, callback)
    return method, token


def _method(session: Session, name: str) -> AuthMethodStub:
    methods = [each for page in session.pages(api.AUTH_METHOD_LIST) for each in page.auth_methods]
    found = next((each for each in methods if (each.name == name if name else each.default)), None)
    if found is not None:
        return found
    missing = f"there is no auth method {name!r}" if name else "no auth method is the default"
    known = ", ".join(each.name for each in methods)
    advice = f"use -method with one of: {known}" if known else "`encamp help login` says how to create one"
    raise NotFound(f"{missing}; {advice}")


def _with_browser(session: Session, name: str, address: str) -> Token:
    with Callback(address) as callback:
        same = {
            "auth_method_name": name,
            "redirect_uri": callback.uri,
            "client_nonce": secrets.token_urlsafe(),
        }
        url = session.call(api.OIDC_AUTH_URL, timeout_s=_CALL_S, **same).auth_url
        session.console.note(f"Log in with your browser. If it does not open, visit:\n\n  {clean(url)}\n")
        state = dict(parse_qsl(urlsplit(url).query))["state"]
        said = callback.wait(state, lambda: open_browser(url))
    if "code" not in said:
        why = ": ".join(said[key] for key in ("error", "error_description") if key in said)
        raise PermissionDenied(
            f"the identity provider has refused the login: {clean(why) or 'it sent no code'}"
        )
    return session.call(
        api.OIDC_COMPLETE, state=state, code=said["code"], iss=said.get("iss", ""), timeout_s=_CALL_S, **same
    ).token
