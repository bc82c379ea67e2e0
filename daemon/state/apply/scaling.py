"""Apply: `job scale`. Pure.

Theory: a new count makes a new version of the job, so that it can be reverted and rolls out like any other change. A
call without a count only stores an event.

While a changed job is being deployed, or after that has failed, a new version would start the deployment again. So the
count changes in place, and the group grows with the stable version. A deployment that has only changed counts
is superseded.

Autoscaling makes no version: a few decisions would push every release out of the history, and the deployment of each
would block the next.
"""

from msgspec.structs import replace

from daemon.model.enums import DeploymentStatus, EvalStatus, JobType
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.history import ReleaseNote
from daemon.model.scheduling.scaling import EVENTS_KEPT, JobScaling, ScalingEvent
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import add_version, carry_source
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobScale
from daemon.state.job_versions import newest_stable, same_spec, with_current_counts


@applies(JobScale)
def apply_scale(draft: Draft, command: JobScale) -> None:
    """Change the count of a group, and store an event about it."""
    job = draft.tables.jobs.get((command.namespace, command.job_id))
    group = job.group(command.group) if job is not None else None
    if job is None or group is None:
        what = f"job {command.job_id}" if job is None else f"group {command.group!r} in job {job.id}"
        details = {} if job is None else {"reason": "no_scaled_group", "group": command.group}
        draft.changes.result = NotFound(f"there is no {what}", job_id=command.job_id, **details)
        return
    refused = _refusal(draft, job, group, command)
    if refused is not None:
        draft.changes.result = refused
        return
    evaluation = command.evaluation if command.count is not None else None
    changed = command.count is not None and command.count != group.count
    if changed:
        groups = tuple(
            replace(each, count=command.count) if each.name == group.name else each
            for each in job.task_groups
        )
        before, job = job, replace(job, task_groups=groups, modify_index=draft.index)
        if (deployment := _deployment_to_keep(draft, before, group, command)) is not None:
            draft.put_deployment(_scaled(deployment, group, command.count or 0))
            draft.put_job(job)
        elif command.is_automatic:
            draft.put_job(job)
        else:
            scaled = replace(job, submit_time_ns=draft.time_ns, submitted_by=command.submitted_by)
            note = ReleaseNote(user_name=command.user_name)
            job = add_version(
                draft, before, replace(scaled, excused_groups=()), None, command.next_launch_ns, note
            )
        carry_source(draft, before, job)
    if evaluation is not None:
        draft.put_eval(replace(evaluation, job_modify_index=job.job_modify_index))
    _note(draft, job, group, command, evaluation.id if evaluation is not None else "")
    draft.changes.result = JobRegistered(
        job_modify_index=job.job_modify_index,
        version=job.version,
        changed=changed,
        eval_id=evaluation.id if evaluation is not None else "",
    )


def _deployment_to_keep(draft: Draft, job: Job, group: TaskGroup, command: JobScale) -> Deployment | None:
    """The unfinished or failed deployment of the job, unless the new count supersedes it."""
    deployment = draft.tables.deployments.latest(job.key)
    if draft.tables.feature_level < since.BUDGET or job.type is not JobType.SERVICE:
        return None
    if deployment is None or deployment.job_version != job.version:
        return None
    if deployment.status in (DeploymentStatus.SUCCESSFUL, DeploymentStatus.CANCELLED):
        return None
    if command.is_automatic:
        return deployment
    if deployment.active and not command.count:
        return None
    stable = newest_stable(draft.tables.old_versions.get(job.key) or ())
    if stable is None or stable.group(group.name) is None:
        return deployment if deployment.active and not deployment.needs_promotion else None
    recounted = with_current_counts(stable, job, also=[other.name for other in job.task_groups])
    return None if same_spec(recounted, job) else deployment


def _scaled(deployment: Deployment, group: TaskGroup, count: int) -> Deployment:
    groups = dict(deployment.task_groups)
    if deployment.active and (progress := groups.get(group.name)) is not None:
        groups[group.name] = replace(
            progress, desired_total=max(0, progress.desired_total + count - group.count)
        )
    scaled_groups = tuple(sorted({*deployment.scaled_groups, group.name}))
    return replace(deployment, task_groups=groups, scaled_groups=scaled_groups)


def _must_await(draft: Draft, deployment: Deployment, group: TaskGroup, command: JobScale) -> bool:
    """Whether the count cannot change before an active deployment has ended."""
    if draft.tables.feature_level < since.BUDGET:
        return True
    rollout = draft.tables.rollouts.get((deployment.namespace, deployment.job_id))
    if rollout is not None and rollout.is_open:
        return True
    count = command.count or 0
    if count >= group.count:
        return False
    # a deployment needs as many healthy allocations as it has canaries
    progress = deployment.task_groups.get(group.name)
    return command.is_automatic or (progress is not None and 0 < count < progress.desired_canaries)


def _refusal(draft: Draft, job: Job, group: TaskGroup, command: JobScale) -> EncampError | None:
    count = command.count
    if command.enforce_index not in (0, job.job_modify_index):
        return Conflict(
            f"Enforcing job modify index {command.enforce_index}: job exists with conflicting job modify index: "
            f"{job.job_modify_index}"
        )
    if count is None:
        return None
    where = f"group {group.name!r} of job {job.id}"
    deployment = draft.tables.deployments.active_of(job.key)
    limits = group.scaling
    why, details = "", dict[str, object]()
    if command.error:
        why = "an error is recorded only without a count"
    elif job.stop:
        why = "the job is stopped; run it again first"
    elif count < 0:
        why = f"the count must not be negative, but is {count}"
    elif job.type in (JobType.SYSTEM, JobType.SYSBATCH) and count > 1:
        why = f"a {job.type} job runs once on every node: its count is 0 or 1"
    elif limits is not None and not limits.min <= count <= limits.max:
        why = f"{count} is outside the range of its scaling block, {limits.min} to {limits.max}"
        reason, limit = (
            ("count_too_high", limits.max) if count > limits.max else ("count_too_low", limits.min)
        )
        details = {"reason": reason, "count": count, "limit": limit}
    elif deployment is not None and _must_await(draft, deployment, group, command):
        why = f"deployment {deployment.id} is in progress; wait until it has finished, or use `encamp deployment fail`"
        details = {"reason": "scaled_in_deployment"}
    elif command.is_automatic and count < group.count and _is_being_evaluated(draft, job):
        # its plan could begin a deployment that waits for more allocations than there will be
        why = "an evaluation is in progress"
    return (
        InvalidInput(f"{where} was not scaled: {why}", job_id=job.id, group=group.name, **details)
        if why
        else None
    )


def _is_being_evaluated(draft: Draft, job: Job) -> bool:
    evals = draft.tables.evals_of_job(job.key)
    return any(each.status == EvalStatus.PENDING and each.wait_until_ns <= draft.time_ns for each in evals)


def _note(draft: Draft, job: Job, group: TaskGroup, command: JobScale, eval_id: str) -> None:
    event = ScalingEvent(
        time_ns=draft.time_ns,
        count=command.count,
        previous_count=group.count,
        message=command.message,
        error=command.error,
        meta=command.meta,
        data=command.data,
        eval_id=eval_id,
        create_index=draft.index,
    )
    row = draft.tables.scaling.get(job.key) or JobScaling(namespace=job.namespace, job_id=job.id)
    events = (event, *row.groups.get(group.name, ()))[:EVENTS_KEPT]
    draft.put(
        draft.tables.scaling,
        replace(row, groups={**row.groups, group.name: events}, modify_index=draft.index),
    )
