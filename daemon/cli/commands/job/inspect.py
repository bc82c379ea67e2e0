"""`encamp job inspect` and `encamp job history`: show the submitted versions of a job."""

from typing import Any

from daemon.api.deployments import JOB_DEPLOYMENTS
from daemon.api.jobs import JOB_COMPARE_SOURCE, JOB_GET, JOB_SOURCE, JOB_VERSIONS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import resolve
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.text import Pairs, Styled, clean, iso, pairs
from daemon.cli.views.releases import images_of
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import NotFound
from daemon.model.job import Job
lazy from daemon.cli.views.plan import diff_lines
lazy from daemon.jobspec.hidden import hidden_in_diff


@command("inspect", example="encamp job inspect -hcl web")
@job_argument()
@option("-version", type=int, default=None, help="Version to print. Default: the latest.")
@option("-hcl", "as_source", is_flag=True, help="Print the submitted source text instead of JSON.")
@option("-json", "as_json", is_flag=True, help="Print JSON. This is the default.")
@with_session
def inspect(session: Session, job: str, version: int | None, as_source: bool, as_json: bool) -> None:
    """Print a job as JSON, as the servers store it, or the source text that was submitted."""
    stub = resolve.job(session, job)
    at: dict[str, Any] = {"id": stub.id, "namespace": stub.namespace}
    if as_source:
        answer = session.call(JOB_SOURCE, version=-1 if version is None else version, **at)
        text = answer.submission.source
        session.console.write_bytes((text if text.endswith("\n") else f"{text}\n").encode())
        for group, count in answer.submission.written_counts.items():
            session.console.note(
                f'Group "{clean(group)}" was scaled, and no longer has the count {count} of this text. '
                "`encamp job run -preserve-counts` keeps the current count."
            )
        if version is None:
            _warn_of_differences(session, at)
        return
    found = session.call(JOB_GET, **at).job if version is None else _version(session, at, version)
    session.console.json({"Job": found})


def _warn_of_differences(session: Session, at: dict[str, Any]) -> None:
    comparison = session.call(JOB_COMPARE_SOURCE, **at)
    # a changed count has its own note, with the option that keeps it
    if comparison.warning and comparison.fields != ("Count",):
        session.console.warn(clean(comparison.warning))


def _version(session: Session, at: dict[str, Any], version: int) -> Job:
    listed = session.call(JOB_VERSIONS, **at).versions
    for each in listed:
        if each.version == version:
            return each
    known = ", ".join(str(each.version) for each in listed) or "none"
    raise NotFound(f'job "{at["id"]}" has no version {version}; the servers keep: {known}')


@command("history", example="encamp job history -p web")
@job_argument()
@option("-p", "with_diff", is_flag=True, help="Show what each version changed.")
@option("-full", is_flag=True, help="Print the complete jobs as JSON.")
@option("-version", type=int, default=None, help="Show only this version.")
@json_option
@with_session
def history(
    session: Session, job: str, with_diff: bool, full: bool, version: int | None, as_json: bool
) -> None:
    """List the versions of a job, newest first."""
    stub = resolve.job(session, job)
    answer = session.call(JOB_VERSIONS, id=stub.id, namespace=stub.namespace)
    listed = list(enumerate(answer.versions))
    if version is not None:
        listed = [item for item in listed if item[1].version == version]
        if not listed:
            raise NotFound(f'job "{stub.id}" has no version {version}')
    if as_json or full:
        session.console.json([each for _, each in listed])
        return
    deployments = session.call(JOB_DEPLOYMENTS, id=stub.id, namespace=stub.namespace).deployments
    latest = {each.job_version: each for each in sorted(deployments, key=lambda each: each.create_index)}
    failures = {
        number: each.status_description
        for number, each in latest.items()
        if each.status == DeploymentStatus.FAILED
    }
    for number, (at, each) in enumerate(listed):
        if number:
            session.console.line()
        items = [("Version", str(each.version)), ("Stable", str(each.stable).lower())]
        if each.reverts_to >= 0:
            items.append(("Reverts To", f"version {each.reverts_to}"))
        if each.version in failures:
            items.append(("Deployment", f"failed: {failures[each.version]}"))
        items.append(("Submit Date", iso(each.submit_time_ns)))
        if each.submitted_by:
            items.append(("Submitted By", each.submitted_by))
        if each.commit:
            items.append(("Commit", each.commit))
        items += [("Image", image) for image in images_of(each.tasks)]
        if each.version_tag is not None:
            items.append(("Tag Name", each.version_tag.name))
            if each.version_tag.description:
                items.append(("Tag Description", each.version_tag.description))
        session.console.lines(pairs(items))
        if with_diff and at < len(answer.diffs):
            label = Pairs([("Diff", Styled("", ""))], width=len("Submit Date"))
            diff = hidden_in_diff(answer.diffs[at], answer.versions[at + 1], each)
            session.console.lines([label, *diff_lines(diff)])
