"""Derives the alerts about jobs, their deployments and their launches. Pure."""

import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from daemon.health import wal_archives
from daemon.health.batch import START_NS, overdue_launch
from daemon.health.databases import verdict_of
from daemon.health.deadlines import Deadlines
from daemon.health.job_health import Assessment, reverted_deployment, stuck_launch
from daemon.health.migrations import Migration, running_migrations
from daemon.model.enums import DeploymentStatus, JobHealth, JobPhase
from daemon.model.job import Job
from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.monitoring.severity import Severity
from daemon.model.policies import MINUTE
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.migrations import LONG_MIGRATION_NS
from daemon.model.releases.rehearsal import Result, last_verdict
from daemon.model.runs.job_kinds import is_parent
from daemon.model.runs.launch import Launches
from daemon.model.security.variable import APPLY_RECORDS
from daemon.model.storage.kept_data import choices
from daemon.server.controllers.disruptions.waits import Waits
from daemon.server.why.reasons import current_deployment, is_behind
from daemon.state.state import State
from plugins.sizes import size

Healths = Mapping[tuple[str, str], Assessment]


def of_jobs(state: State, healths: Healths, now_ns: int, isolate: Isolate = unisolated) -> Iterator[Alert]:
    """The alerts about all jobs: their lasting conditions, and their latest events."""

    def of_launches(job: Job, row: Launches) -> list[Alert]:
        return list(_of_launches(state, job, row, now_ns))

    for key, assessment in healths.items():
        yield from isolate(Subject.job(*key), list, _of_assessment(state, key, assessment, now_ns)) or ()
    for row in state.table("launches").values():
        job = state.job(row.namespace, row.job_id)
        if job is not None and is_parent(job) and not job.stop:
            yield from isolate(Subject.job(*job.key), of_launches, job, row) or ()
    for row in state.table("schedules").values():
        job = state.job(row.namespace, row.job_id)
        if job is not None and not job.stop:
            yield from isolate(Subject.job(*job.key), of_launches, job, row) or ()
    yield from _oom_kills(state)


def _of_assessment(
    state: State, key: tuple[str, str], assessment: Assessment, now_ns: int
) -> Iterator[Alert]:
    if assessment.has_long_migration:
        yield from _of_migrations(state, key, now_ns)
    if assessment.severity.is_problem or assessment.phase is JobPhase.REVERTED:
        job = state.job(*key)
        if job is not None and not is_parent(job):
            yield from _of_job(state, job, assessment)
    elif assessment.phase is JobPhase.DEPLOYING:
        deployment = state.latest_deployment(*key)
        if _has_waited_long(deployment, now_ns) and not _migrations(state, key, now_ns):
            yield about_job(key, "job/{}/waiting", "the deployment of {} is still waiting for a dependency")


def of_databases(state: State) -> Iterator[Alert]:
    """The replicated databases that take no writes, could not lose their primary, or are not archived."""
    for row in state.databases.all():
        job, group = state.job(row.namespace, row.job_id), state.databases.group(row)
        if job is None or job.stop or group is None or not group.count or not row.store.system_id:
            continue
        if problem := wal_archives.problem_of(state, row):
            text = "the newest commits of {} could not be restored"
            yield about_job(job.key, "job/{}/archive", text, group=row.group, details=(f"{problem}.",))
        verdict = verdict_of(state, row)
        if not verdict.is_protected:
            text = "{} has no standby that could take over" if verdict.is_writable else "{} takes no writes"
            yield about_job(
                job.key,
                "job/{}/database",
                text,
                group=row.group,
                critical=not verdict.is_writable,
                details=(verdict.text,),
            )


def without_ad_hoc_jobs(state: State, source: Callable[[], Iterable[Alert]]) -> Iterator[Alert]:
    for alert in source():
        job = state.job(alert.namespace, alert.job_id) if alert.job_id else None
        if job is None or not job.is_ad_hoc:
            yield alert


def about_job(key: tuple[str, str], path: str, text: str, *, group: str = "", **fields: Any) -> Alert:
    """An alert about a job, or a group. `path` and `text` are templates of its id and summary, with `{}` for that."""
    namespace, job_id = key
    id_ = f"{job_id}/{group}" if group else job_id
    name = f"job {id_}" if namespace == "default" else f"job {id_}@{namespace}"
    return Alert(
        id=path.format(f"{namespace}/{id_}"),
        summary=text.replace("{}", name, 1),
        namespace=namespace,
        job_id=job_id,
        **fields,
    )


def _has_waited_long(deployment: Deployment | None, now_ns: int) -> bool:
    """Whether a group has waited too long for its `depends_on`. No deadline would fail such a deployment."""
    if deployment is None or deployment.status is not DeploymentStatus.RUNNING or deployment.is_promotable:
        return False
    waiting = (group for group in deployment.task_groups.values() if group.waiting)
    return any(
        now_ns > deployment.modify_time_ns + max(group.progress_deadline_ns, START_NS) for group in waiting
    )


def _migrations(state: State, key: tuple[str, str], now_ns: int) -> list[Migration]:
    job = state.job(*key)
    return running_migrations(state, job, now_ns) if job is not None else []


def _of_migrations(state: State, key: tuple[str, str], now_ns: int) -> Iterator[Alert]:
    """The alert about the job's oldest running migration."""
    for migration in _migrations(state, key, now_ns)[:1]:
        alloc = migration.alloc
        yield about_job(
            key,
            "job/{}/migration",
            f"a migration of {{}} has been running for over {LONG_MIGRATION_NS // MINUTE} minutes",
            since_ns=state.calendar.day_ns(alloc.create_time_ns + LONG_MIGRATION_NS),
            details=(
                f"Deployments wait for {migration.title}. `encamp alloc logs {alloc.id[:8]}` shows its output.",
                f"If it hangs, {migration.stop_command} ends it, and may leave its work half done.",
            ),
        )


def _of_job(state: State, job: Job, assessment: Assessment) -> Iterator[Alert]:
    """The alerts about a job's health, and about its failed or reverted deployment."""
    if assessment.severity.is_problem and not _is_only_about_deployment(state, job, assessment):
        text = "{} has failed" if assessment.health is JobHealth.FAILED else f"{{}} is {assessment.health}"
        if assessment.problem:
            text += f": {assessment.problem}"
        yield about_job(job.key, "job/{}", text, critical=assessment.severity is Severity.CRITICAL)
    deployment = current_deployment(state, job)
    if deployment is not None and not deployment.active:
        text = f"the deployment of version {job.version} of {{}} has failed"
        # a failed revert is critical, so that it is sent although the revert was reported under the same alert id
        is_revert = job.reverts_to >= 0 and reverted_deployment(state, job) is not None
        if is_revert:
            text += f", which was the revert to version {job.reverts_to}"
        since_ns = state.calendar.day_ns(deployment.modify_time_ns)
        details: tuple[str, ...] = ()
        if deployment.kept_data:
            text += ", and was not rolled back, because it may have converted data"
            details = (
                deployment.status_description,
                *choices(deployment, is_compose=job.is_project),
            )
        yield about_job(
            job.key, "deployment/{}", text, since_ns=since_ns, critical=is_revert, details=details
        )
    elif job.reverts_to >= 0 and (failed := reverted_deployment(state, job)) is not None:
        text = f"{{}} was reverted to version {job.reverts_to}, because version {failed.job_version} failed"
        at_ns = state.calendar.day_ns(failed.modify_time_ns)
        yield about_job(job.key, "deployment/{}", text, since_ns=at_ns, event_ns=at_ns)


def _is_only_about_deployment(state: State, job: Job, assessment: Assessment) -> bool:
    """Whether the alert about the job's deployment makes an alert about its health redundant.

    That is so if the job was reverted, or if all its instances became available after the deployment had failed.
    """
    if assessment.is_only_deployment and assessment.available == assessment.wanted > 0:
        return not is_behind(job, state.alloc_outlines(*job.key))
    return assessment.health is JobHealth.REVERTED


def of_waits(state: State, waits: Waits, now_ns: int) -> Iterator[Alert]:
    """Operations that have waited too long for the disruption budget."""
    for wait in waits.current(state, now_ns):
        if wait.is_overdue(now_ns):
            yield about_job(
                wait.job.key,
                "job/{}/waiting",
                f"a {wait.disruption} of {{}} is waiting for available instances",
                since_ns=state.calendar.day_ns(wait.since_ns),
                details=(wait.describe(state, now_ns),),
            )


def _of_launches(state: State, job: Job, row: Launches, now_ns: int) -> Iterator[Alert]:
    """The alerts about launches that have failed, have not started, or run too long."""
    about = partial(about_job, job.key, group=row.group)
    if failed := [run for run in row.runs if run.outcome == "failed"]:
        last = max(failed, key=lambda each: each.ended_ns)
        # dispatches are independent of each other: a later one does not repair an earlier one
        is_ongoing = job.parameterized_job is None and row.last_failed is not None
        yield about(
            "launch/{}/failed",
            "a launch of {} has failed",
            status="firing" if is_ongoing else "event",
            critical=True,
            launch_id=last.job_id,
            since_ns=last.ended_ns,
            event_ns=last.ended_ns,
        )
    if (launch := stuck_launch(state, row, Deadlines(now_ns))) is not None:
        text = "a launch of {} is not running"
        since_ns = state.calendar.day_ns(launch.submit_time_ns)
        yield about("launch/{}/not-started", text, launch_id=launch.id, since_ns=since_ns)
    elif row.runs and row.runs[0].outcome == "skipped":
        run = row.runs[0]
        text = f"a launch of {{}} was skipped: {run.reason}"
        yield about("launch/{}/not-started", text, launch_id=run.job_id, since_ns=run.launch_ns)
    if overdue_launch(state, job, Deadlines(now_ns), row.group) is not None:
        yield about("launch/{}/overdue", "a launch of {} has been running for longer than its period")


def of_rehearsals(state: State) -> Iterator[Alert]:
    """A scheduled rehearsal has failed, or could not begin, and none has passed since."""
    for row in state.table("rehearsals").values():
        if not row.schedules:
            continue
        verdict = last_verdict(row.rehearsals)
        if row.refusal:
            reason, since_ns = row.refusal, row.counted_from_ns
        elif verdict is not None and verdict.result is Result.FAILED:
            reason, since_ns = verdict.reason, verdict.day_ns
        else:
            continue
        command = f"encamp job rehearse -namespace {row.namespace} -status {shlex.quote(row.job_id)}"
        yield about_job(
            row.key,
            "job/{}/rehearsal",
            "the rehearsal of {} has failed, so its backup may be unusable",
            since_ns=since_ns,
            details=(reason[:500], f"See `{command}`."),
        )


def _oom_kills(state: State) -> Iterator[Alert]:
    for row in state.table("failures").values():
        if last := next((each for each in row.failures if each.cause == "oom"), None):
            limit = f", with a limit of {size(last.memory_limit_bytes)}" if last.memory_limit_bytes else ""
            times = f" ({last.count} times so far)" if last.count > 1 else ""
            yield about_job(
                (row.namespace, row.job_id),
                "job/{}/oom",
                "a task of {} was OOM-killed",
                status="event",
                event_ns=last.last_ns,
                details=(f"task {last.task} on {last.node_name}{limit}{times}",),
            )


def of_apply_set(namespace: str, path: str, error: str) -> Alert:
    """The alert about a set that `apply -watch` cannot apply.

    `path`: that of the set's record. The details quote it, so they are only for those who may read it.
    """
    # a URL in the error may contain credentials
    first, *rest = re.sub(r"://[^/\s]*@", "://", error).splitlines()
    # the lines after the first mistake quote the files
    cause = f"{first} {rest[0].strip()}" if first.endswith(":") and rest else first
    return Alert(
        id=f"deployment/{namespace}/{path}",
        summary=f"`apply -watch` cannot apply the newest commit of the set {path.removeprefix(APPLY_RECORDS)}",
        namespace=namespace,
        details=(cause, f"See `encamp var get -namespace {namespace} {shlex.quote(path)}`."),
    )
