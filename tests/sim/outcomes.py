"""Whenever a deployment changes, the verdict that a client would get about its version agrees with it."""

from daemon.api.outcomes import JobOutcomeQuery, Verdict
from daemon.health.deadlines import Deadlines
from daemon.health.outcomes.aftermath import job_outcome
from daemon.model.enums import DeploymentStatus


def check_outcomes(world, state, changes):
    for before, row in changes.deployments:
        job = state.job(row.namespace, row.job_id) if row is not None else None
        if job is None or row.retried or state.job_version(*job.key, row.job_version) is None:
            continue
        if row.modify_index != changes.index or row != state.latest_deployment(*job.key):
            continue
        query = JobOutcomeQuery(id=job.id, version=row.job_version)
        answer = job_outcome(state, job, query, Deadlines(state.time_ns), quotes=False)
        if answer.outcome.version == row.job_version and (fault := _fault(job, before, row, answer)):
            world.violated(f"entry {changes.index}: version {row.job_version} of job {job.id} {fault}")


def _fault(job, before, row, answer):
    verdict = answer.outcome.verdict
    if row.status is DeploymentStatus.FAILED and verdict is not Verdict.FAILED:
        return f"is called {verdict} after its deployment has failed"
    if row.status is not DeploymentStatus.SUCCESSFUL and verdict is Verdict.HEALTHY:
        return f"is called healthy while its deployment is {row.status}"
    has_just_failed = (
        row.status is DeploymentStatus.FAILED and before is not None and before.status != row.status
    )
    is_reverted = has_just_failed and job.job_modify_index == row.modify_index
    return "was reverted, and its outcome does not say so" if is_reverted and answer.revert is None else ""
