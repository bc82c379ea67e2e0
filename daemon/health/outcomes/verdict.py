"""The verdict about one version of a job. Pure.

Theory: it rests only on the state and the time, so every client gets the same, however late it asks. The end of a
deployment is history, and stays. Without such an end, the verdict about the current version says what is true now.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from daemon.api.ingress import RouteStatus
from daemon.api.outcomes import Outcome, Stage, Standing, Verdict
from daemon.health.job_health import returned_to
from daemon.health.outcomes.attempt import Attempt, described
from daemon.health.outcomes.completion import has_ended, has_run_before, of_ended_batch
from daemon.health.outcomes.services import deployed, of_service, under_way
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, EvalStatus, JobType
from daemon.model.job import Job
from daemon.model.monitoring.condition import Cause, Phase
from daemon.model.monitoring.last_words import why_bad
from daemon.model.releases import history
from daemon.model.releases.deployment import Deployment
from daemon.model.runs.job_kinds import is_parent
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.kept_data import choices
from daemon.model.wording import many, some_names

#: how long the servers may need to fail a release on probation that has no room.
_ROOM_VERDICT_NS = 3 * NS_PER_S
#: how long an instance of a database may wait for its new volume, or for the one before it on its node to stop.
_DATABASE_VERDICT_NS = 60 * NS_PER_S
_BATCH = (JobType.BATCH, JobType.SYSBATCH)


def outcome_of(attempt: Attempt, routes: Sequence[RouteStatus] = ()) -> Outcome:
    """`routes`: those of the job, if they count."""
    outcome = _judge(attempt, routes)
    if outcome.verdict is not Verdict.UNDER_WAY:
        outcome = replace(outcome, details=(*outcome.details, *_running_migrations(attempt)))
    if (row := attempt.deployment) is not None:
        status = f"{row.status}: {row.status_description}".rstrip(": ")
        outcome = replace(outcome, deployment_id=row.id, deployment_status=status)
    return replace(outcome, version=attempt.job.version, returns_to=returned_to(attempt.state, attempt.job))


def _next_record(attempt: Attempt) -> history.VersionRecord | None:
    records = attempt.state.releases(*attempt.job.key).records if attempt.is_superseded else ()
    return next((record for record in reversed(records) if record.version > attempt.job.version), None)


def past_scalings(attempt: Attempt) -> Attempt:
    """A version that only has other counts carries on the work of the one before it."""
    while not attempt.query.deployment_id and not _has_history(attempt):
        record = _next_record(attempt)
        if record is None or record.cause is not history.Cause.SCALE:
            break
        if (scaled := attempt.state.job_version(*attempt.job.key, record.version)) is None:
            break
        attempt = attempt.of(scaled)
    return attempt


def _has_history(attempt: Attempt) -> bool:
    """Whether its deployment has succeeded or failed. The version remembers a success for longer."""
    row = attempt.deployment
    if row is None:
        return attempt.job.stable
    return row.status in (DeploymentStatus.SUCCESSFUL, DeploymentStatus.FAILED)


def _judge(attempt: Attempt, routes: Sequence[RouteStatus]) -> Outcome:
    job, row = attempt.job, attempt.deployment
    if row is not None and row.status is DeploymentStatus.FAILED:
        return _of_failed_deployment(attempt, row)
    if attempt.is_superseded or (row is not None and row.status is DeploymentStatus.CANCELLED):
        return _of_earlier_version(attempt)
    if job.stop:
        is_running = any(not alloc.client_terminal for alloc in attempt.all_allocs)
        stopped = Outcome(verdict=Verdict.STOPPED, headline=f'Job "{job.id}" has stopped')
        return under_way(attempt) if is_running else stopped
    if is_parent(job):
        return Outcome(verdict=Verdict.REGISTERED, headline=f'Job "{job.id}" is at version {job.version}')
    if attempt.submission is not None and (unplaced := _of_placement(attempt, attempt.submission)):
        return unplaced
    return _of_batch(attempt) if job.type in _BATCH else of_service(attempt, routes)


def _of_placement(attempt: Attempt, submission: Evaluation) -> Outcome | None:
    """None: the scheduler has placed what it could begin with."""
    job, row = attempt.job, attempt.deployment
    is_left_to_another = submission.status is EvalStatus.CANCELED and attempt.is_being_evaluated
    if submission.status is EvalStatus.PENDING or is_left_to_another:
        return under_way(attempt)
    if submission.status is EvalStatus.FAILED and not _was_evaluated_after(attempt, submission):
        cause = submission.status_description
        headline = f'Evaluation "{submission.id[:8]}" finished with status failed: {cause}'.rstrip(": ")
        return Outcome(verdict=Verdict.FAILED, headline=headline, cause=cause)
    if attempt.query.deployment_id or not (_lacks_room(submission) and _still_lacks_room(attempt)):
        return None
    takes_turns = job.has_inputs and not attempt.query.skips_completion
    may_fail_for_it = row is not None and row.active and row.has_probation and job.version > 0
    patience_ns = _ROOM_VERDICT_NS if may_fail_for_it else 0
    if _lacks_only_instances_of_databases(job, submission):
        patience_ns = _DATABASE_VERDICT_NS
    if takes_turns or (
        patience_ns and not attempt.deadlines.has_passed(submission.modify_time_ns + patience_ns)
    ):
        return under_way(attempt)
    return Outcome(
        verdict=Verdict.BLOCKED,
        headline=f'Job "{job.id}" is submitted, but not all of it could be placed',
        details=(f"`encamp job why {attempt.quoted_id}` explains why.",),
        cause=f"{many(len(submission.failed_tg_allocs) or 1, 'group')} could not be placed completely",
    )


def _was_evaluated_after(attempt: Attempt, evaluation: Evaluation) -> bool:
    return attempt.last_pass is not None and attempt.last_pass.modify_index > evaluation.modify_index


def _lacks_room(evaluation: Evaluation) -> bool:
    is_blocked = evaluation.status is EvalStatus.BLOCKED and not evaluation.awaited
    return is_blocked or bool(evaluation.failed_tg_allocs)


def _lacks_only_instances_of_databases(job: Job, evaluation: Evaluation) -> bool:
    databases = {group.name for group in job.task_groups if group.postgres is not None}
    return bool(evaluation.failed_tg_allocs) and evaluation.failed_tg_allocs.keys() <= databases


def _still_lacks_room(attempt: Attempt) -> bool:
    last_index = attempt.last_pass.modify_index if attempt.last_pass is not None else 0
    telling = (row for row in attempt.evaluations if not row.terminal or row.modify_index >= last_index)
    return any(map(_lacks_room, telling))


def _of_batch(attempt: Attempt) -> Outcome:
    # otherwise the verdict would depend on how fast the job is
    if attempt.query.skips_completion and not (has_ended(attempt) and has_run_before(attempt)):
        return Outcome(verdict=Verdict.PLACED, headline=f'Job "{attempt.job.id}" is placed')
    if has_ended(attempt):
        return of_ended_batch(attempt)
    waiting = (
        Standing(group=name, stage=Stage.WAITING, text=Stage.WAITING.value, waits_for=reason)
        for name, reason in attempt.awaited.items()
    )
    return replace(under_way(attempt), groups=tuple(waiting))


def _of_earlier_version(attempt: Attempt) -> Outcome:
    job, row, record = attempt.job, attempt.deployment, _next_record(attempt)
    if job.type in _BATCH and record is not None and record.cause is history.Cause.STOP:
        return _of_stopped_batch(attempt)
    if _has_history(attempt):
        return deployed(attempt)
    what = f"version {job.version} was superseded"
    if row is not None:
        what = f"the deployment of version {job.version} was cancelled"
    cause = row.status_description if row is not None else ""
    if record is not None:
        cause = (
            f"version {record.version} ({record.cause}, by {record.who or 'the servers'}) has taken its place"
        )
    return Outcome(
        verdict=Verdict.SUPERSEDED,
        headline=f'Job "{job.id}": {what}',
        details=(cause, f"`encamp releases {attempt.quoted_id}` lists the versions."),
        cause=cause,
        superseded_by=record,
    )


def _of_stopped_batch(attempt: Attempt) -> Outcome:
    """Its work may have been done before the stop."""
    if any(not alloc.client_terminal for alloc in attempt.allocs):
        return under_way(attempt)
    outcome = of_ended_batch(attempt)
    completed = sum(alloc.client_status is ClientStatus.COMPLETE for alloc in attempt.allocs)
    if outcome.is_good and completed < sum(group.count for group in attempt.job.task_groups):
        cause = "it was stopped before all of it had run"
        return Outcome(
            verdict=Verdict.FAILED, headline=f'Job "{attempt.job.id}" has failed: {cause}', cause=cause
        )
    return outcome


def _of_failed_deployment(attempt: Attempt, row: Deployment) -> Outcome:
    job = attempt.job
    return Outcome(
        verdict=Verdict.FAILED,
        headline=f'Job "{job.id}": the deployment of version {job.version} failed',
        details=(
            row.status_description,
            *why_bad(attempt.ailing, job.version, row.status_description),
            *_what_runs(attempt),
            *choices(row, is_compose=job.is_project),
            f"`encamp deployment status {row.id[:8]}` and `encamp job status {attempt.quoted_id}` show more.",
        ),
        cause=row.status_description,
        ailing=described(attempt.ailing),
    )


def _what_runs(attempt: Attempt) -> Iterator[str]:
    version = attempt.job.version
    services = [alloc for alloc in attempt.all_allocs if alloc.task_group not in attempt.migrations]
    working = list(filter(_is_working, services))
    # a revert gives them a newer number
    older = {alloc.task_group for alloc in working if alloc.job_version != version}
    if older and (attempt.revert or attempt.job).version == attempt.current.version:
        yield f"The previous version still runs in: {some_names(list(older))}."
    failing = {alloc.task_group for alloc in services if alloc.job_version == version and _is_failing(alloc)}
    if down := failing - {alloc.task_group for alloc in working}:
        yield f"No instance works now in: {some_names(list(down))}."


def _is_working(alloc: AllocOutline) -> bool:
    is_ready = alloc.condition is None or alloc.condition.phase is Phase.READY
    is_running = alloc.client_status is ClientStatus.RUNNING and not alloc.terminal
    return is_ready and is_running and not _is_failing(alloc)


def _is_failing(alloc: AllocOutline) -> bool:
    """Also between two crashes on probation."""
    condition = alloc.condition
    if condition is None:
        return False
    return condition.is_failing or (condition.trial is not None and condition.trial.crashes > 1)


def _running_migrations(attempt: Attempt) -> Iterator[str]:
    """Neither the end of a deployment nor a revert ends a migration. That of a later version is not its concern."""
    for alloc in attempt.all_allocs if attempt.migrations else ():
        if alloc.job_version > attempt.job.version:
            continue
        # its node reports a crash a moment before the end of the allocation
        is_at_work = alloc.condition is None or alloc.condition.cause not in (Cause.CRASH, Cause.SETUP)
        if alloc.task_group in attempt.migrations and not alloc.terminal and is_at_work:
            yield (
                f'The migration "{alloc.task_group}" of version {alloc.job_version} keeps running, and the next '
                f"deployment waits for it; `encamp alloc stop {alloc.id[:8]}` ends it."
            )
