"""`encamp releases`, `lock` and `unlock`."""

import click

from daemon.api.releases import JOB_LOCK, JOB_RELEASES, JobReleasesResponse, ListedVersion
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.text import Cell, Report, clean, iso, status, table
from daemon.model.releases.history import Cause, VersionRecord
from daemon.model.wording import some_names

_HEADER = ("Version", "Release", "Time", "Status", "Change", "User", "Commit", "Backup")
_SUBJECT_CHARS = 50


@command("releases", example="encamp releases shop")
@job_argument()
@json_option
@with_session
def releases(session: Session, job: str, as_json: bool) -> None:
    """List a job's versions, newest first: what made each, who, and from which commit.

    Only new code gets a new release number. `encamp job revert` takes any version that has not expired.
    """
    session, job = resolve.in_namespace(session, job)
    stub = resolve.job(session, job)
    answer = session.call(JOB_RELEASES, id=stub.id, namespace=stub.namespace)
    session.show(answer, _report(answer), as_json=as_json)


def _report(answer: JobReleasesResponse) -> Report:
    rows = table(_HEADER, map(_row, answer.versions))
    if (lock := answer.lock) is None:
        return rows
    return [clean(f"Locked by {lock.user} at {iso(lock.time_ns)}: {lock.message}"), "", *rows]


def _row(listed: ListedVersion) -> list[Cell]:
    record = listed.record
    commit, dirty, _ = record.commit.partition("-")
    return [
        str(record.version),
        str(record.release),
        iso(record.time_ns),
        status(listed.status),
        clean(_change(record)),
        clean(record.who) or "-",
        clean(f"{commit[:8]}{'+' if dirty else ''} {record.subject[:_SUBJECT_CHARS]}".strip()) or "-",
        some_names([*record.backup.values()]) or "-",
    ]


def _change(record: VersionRecord) -> str:
    text = str(record.cause)
    if record.cause is Cause.REVERT:
        text = f"{'' if record.user else 'automatic '}revert to {record.returns_to}"
    elif record.cause is Cause.VALUES and record.values:
        text = f"values: {some_names(record.values)}"
    return f"{text}, data of {some_names([*record.restored.values()])}" if record.restored else text


@command("lock", example='encamp lock shop -m "incident; ask before you deploy"')
@click.argument("job", shell_complete=complete.jobs)
@option("-m", "message", required=True, metavar="TEXT", help="The reason, which a refused command shows.")
@with_session
def lock(session: Session, job: str, message: str) -> None:
    """Refuse new releases of a job, changes of its values and its purge, from every command and client.

    Rollbacks, scaling, stops, starts and restores go on, and so does a release that is under way.
    """
    session, stub = resolve.exact_job(session, job, "a lock")
    session.call(JOB_LOCK, job_id=stub.id, message=message, namespace=stub.namespace)
    session.console.line(clean(f'Job "{stub.id}" is locked.'))


@command("unlock", example="encamp unlock shop")
@click.argument("job", shell_complete=complete.jobs)
@with_session
def unlock(session: Session, job: str) -> None:
    """Allow releases of a job again."""
    session, stub = resolve.exact_job(session, job, "a lock")
    session.call(JOB_LOCK, job_id=stub.id, unlock=True, namespace=stub.namespace)
    session.console.line(clean(f'Job "{stub.id}" is unlocked.'))
