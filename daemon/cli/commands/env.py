"""`encamp env set|unset|list`."""

import shlex
import sys
from collections.abc import Sequence
from functools import partial
from typing import Any

import click

from daemon.api import env as api
from daemon.api.jobs import JOB_GET
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.cli.views import env as view
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.releases.encrypted_env import VERSION_BYTES_MAX
from daemon.model.releases.env_overrides import check_name
from daemon.model.text import text_of
from daemon.model.wording import some_names
lazy from daemon.cli.following.changes import ChangeFollower
lazy from daemon.cli.following.follow import FOLLOW_S, exit_code, require_verdicts
lazy from daemon.cli.release.submission import REGISTER_S, follow_version, noting_interruption
lazy from daemon.compose.variables import read_env_file
lazy from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind
lazy from daemon.jobspec.source import Source

_target_argument = click.argument("target", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
_detach_option = option("-detach", is_flag=True, help="Do not follow the rollout.")


@command(
    "set",
    example="encamp env set shop STRIPE_KEY=sk_live_123 DEBUG=0\nencamp env set shop/web TLS_KEY <key.pem\n"
    "encamp env set -file production.env shop",
)
@_target_argument
@click.argument("assignments", nargs=-1, metavar="KEY[=VALUE]...")
@option(
    "-file", default="", metavar="PATH", help="Take the lines KEY=VALUE of this file; `-` is standard input."
)
@option("-new", is_flag=True, help="Accept a job that is not deployed yet.")
@_detach_option
@verbose_option
@with_session
def set_(
    session: Session, /, target: str, assignments: tuple[str, ...], file: str, new: bool, **wishes: Any
) -> int:
    """Store environment variables encrypted, and roll them out. A rollout that fails is undone.

    A group gets them, or else the job's services that have an `env_file` or refer to them as `${KEY}`. They override
    the values of the job's files until `env unset`. The value of a KEY without `=` is asked for, or read from standard
    input.
    """
    values = _read_values(session.console, assignments, file)
    if not values:
        raise InvalidInput("specify what to set, as in `encamp env set JOB KEY=VALUE`")
    change = {"values": values, "is_new_job": new}
    return _change(session, target, f"set {some_names(sorted(values))}", change, **wishes)


@command("unset", example="encamp env unset shop DEBUG")
@_target_argument
@click.argument("names", nargs=-1, required=True, metavar="KEY...")
@_detach_option
@verbose_option
@with_session
def unset(session: Session, /, target: str, names: tuple[str, ...], **wishes: Any) -> int:
    """Remove values of `env set`, and roll that out. Where the job's file has a value, that applies again."""
    for name in names:
        check_name(name)
    return _change(session, target, f"unset {some_names(sorted(names))}", {"unset": names}, **wishes)


@command("list", example="encamp env list shop\nencamp env list -values shop/web")
@job_argument("target", "JOB[/GROUP]")
@option("-values", "with_values", is_flag=True, help="Show the values too.")
@json_option
@with_session
def list_(session: Session, target: str, with_values: bool, as_json: bool) -> None:
    """List the encrypted environment variables of a job: those of `env set`, and those from its files."""
    session, job_id, group = _place(session, target)
    if with_values:
        answer = session.call(api.ENV_REVEAL, job_id=job_id, group=group)
    else:
        answer = session.call(api.ENV_LIST, job_id=job_id, group=group)
    if not answer.job_exists:
        session.console.note(clean(f'The job "{job_id}" does not exist yet; these values wait for it.'))
    if with_values:
        session.console.verbatim()
    session.show(answer.entries, partial(view.entries, job_id=job_id), as_json=as_json)


def _place(session: Session, typed: str) -> tuple[Session, str, str]:
    """The namespace, job and group that a word names. No prefix counts, because the job need not exist."""
    session, typed = resolve.in_namespace(session, typed)
    if session.settings.namespace == "*":
        raise InvalidInput("`env` needs one namespace; select it with -namespace")
    job_id, _, group = typed.rpartition("/")
    if not job_id or _exists(session, typed):
        return session, typed, ""
    return session, job_id, group


def _exists(session: Session, job_id: str) -> bool:
    try:
        session.call(JOB_GET, id=job_id, allow_stale=False)
    except NotFound, PermissionDenied:
        return False
    return True


def _change(
    session: Session, typed: str, what: str, change: dict[str, Any], *, detach: bool, verbose: bool
) -> int:
    session, job_id, group = _place(session, typed)
    console = session.console
    require_verdicts(session)
    try:
        answer = session.call(api.ENV_CHANGE, job_id=job_id, group=group, timeout_s=REGISTER_S, **change)
    except NotFound as error:
        if not error.details.get("is_unknown_job"):
            raise
        advice = "; before a job's first deployment, add -new" if "values" in change else ""
        raise NotFound(f"nothing was changed: {_absence(session, job_id)}{advice}") from None
    for warning in answer.warnings:
        console.warn(clean(warning))
    if not answer.job_exists:
        console.line(clean(f'{_sentence(what)} for "{typed}", which is not deployed yet.'))
        return 0
    if not answer.is_changed:
        console.line("The job has these values already.")
        return _follow(session, job_id, answer, verbose=verbose) if answer.is_unproven and not detach else 0
    if answer.is_for_launches:
        console.line(clean(f'{_sentence(what)} for the next launches of "{job_id}".'))
        return 0
    effect = f" for {some_names(answer.groups)}" if answer.groups else "; no service has to restart"
    console.progress([clean(f"==> {_sentence(what)}{effect}")])
    if not answer.eval_id:
        console.line(
            clean(f"The job is stopped; `encamp job start {shlex.quote(job_id)}` starts it with this.")
        )
    if detach or not answer.eval_id:
        return 0
    return _follow(session, job_id, answer, verbose=verbose)


def _follow(session: Session, job_id: str, answer: api.EnvChangeResponse, *, verbose: bool) -> int:
    follower = ChangeFollower(session, session.namespace, verbose=verbose, is_brief=True)
    with noting_interruption(session, job_id):
        result = follow_version(follower, job_id, answer, skips_completion=True, skips_routes=True)
        values = follower.revert(job_id, answer.version, result, FOLLOW_S).values
    if values is not None and not result.outcome.is_good:
        session.console.progress([clean(f"==> {values.text}")])
    return exit_code(result.outcome)


def _sentence(text: str) -> str:
    return text[0].upper() + text[1:]


def _absence(session: Session, job_id: str) -> str:
    """Says that there is no such job, and which one may be meant."""
    text = f'no job is named "{job_id}"'
    try:
        return clean(f'{text}, only "{resolve.job(session, job_id).id}"')
    except NotFound as error:
        return error.message
    except PermissionDenied, InvalidInput:
        return clean(text)


def _read_values(console: Console, assignments: Sequence[str], file: str) -> dict[str, str]:
    """Raises: InvalidInput."""
    pairs = [assignment.partition("=") for assignment in assignments]
    for name, _, _ in pairs:
        check_name(name)
    readers = sum(not equals for _, equals, _ in pairs) + (file == "-")
    # on a terminal too: `KEY VALUE` would make a name of the password
    if readers > 1:
        raise InvalidInput(
            "only one value or file can be asked for or read; write KEY=VALUE, with =, for the others"
        )
    values = _read_file(console, file) if file else {}
    for name, equals, value in pairs:
        values[name] = value if equals else _read_value(name)
    return values


def _read_value(name: str) -> str:
    if sys.stdin.isatty():
        return str(click.prompt(f"Value of {name}", hide_input=True, err=True))
    try:
        text = _read_bytes("-").decode()
    except UnicodeDecodeError:
        raise InvalidInput(
            f"the value of {name} is not text in UTF-8; encode it, for example with base64"
        ) from None
    if not text:
        # the program before the pipe has probably failed
        raise InvalidInput(f"standard input has no value for {name}; for an empty one, write {name}=")
    line = text.removesuffix("\n").removesuffix("\r")
    return text if "\n" in line else line


def _read_file(console: Console, path: str) -> dict[str, str]:
    """A file in the format of Compose's `env_file`."""
    problems: list[Diagnostic] = []
    text = text_of(path, _read_bytes(path))
    try:
        values = {name: str(value) for name, value in read_env_file(Source(path, text), {}, problems).items()}
    except DiagnosticError as error:
        raise InvalidInput(f"nothing was set: {error}") from None
    for problem in problems:
        line = problem.range.line if problem.range else 1
        if problem.is_error or problem.kind is DiagnosticKind.UNSET_VARIABLE:
            # the message would have a part of the value
            raise InvalidInput(
                f"nothing was set: line {line} of {path} refers to a variable that is not set; put a value with $ "
                "in single quotes"
            )
        console.warn(clean(f"line {line} of {path}: {problem.summary}; {problem.suggestion}"))
    if not values:
        raise InvalidInput(f"nothing was set: {path} has no line of the form KEY=VALUE")
    return values


def _read_bytes(path: str) -> bytes:
    try:
        with click.open_file(path, "rb") as file:
            data: bytes = file.read(VERSION_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidInput(f"{path} cannot be read: {error.strerror}") from None
    if len(data) > VERSION_BYTES_MAX:
        raise InvalidInput(f"{path} has more than {VERSION_BYTES_MAX // 1024} KB")
    return data
