"""Apply: this region's part in the rollout of a multiregion job. Pure."""

from msgspec.structs import replace

from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, EncampError
from daemon.model.releases.deployment import DeploymentChange
from daemon.model.releases.rollout import Phase, Rollout
from daemon.state.apply.deployments import apply_status
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import apply_register
from daemon.state.changes import JobRegistered
from daemon.state.commands import DeploymentStatusUpdate, JobRegister
from daemon.state.commands.deployments import RolloutAdvance, RolloutStage

_STATUS = {
    Phase.BLOCKED: DeploymentStatus.BLOCKED,
    Phase.SUCCESSFUL: DeploymentStatus.SUCCESSFUL,
    Phase.FAILED: DeploymentStatus.FAILED,
}


@applies(RolloutStage)
def apply_stage(draft: Draft, command: RolloutStage) -> None:
    """Store a pending rollout."""
    draft.upsert(draft.tables.rollouts, command.rollout)


@applies(RolloutAdvance)
def apply_advance(draft: Draft, command: RolloutAdvance) -> None:
    """Change a rollout together with its job or deployment, so that no crash leaves one without the other."""
    row = draft.tables.rollouts.get((command.namespace, command.job_id))
    if row is None or not row.is_open or row.modify_index != command.modify_index:
        draft.changes.result = Conflict(
            f"the rollout of job {command.job_id!r} has changed meanwhile; try again"
        )
        return
    if row.phase is Phase.PENDING and command.phase is Phase.RUNNING:
        row = _registered(draft, row, command)
    else:
        _tell_deployment(draft, row, command)
        row = replace(row, phase=command.phase, description=command.description)
    draft.upsert(draft.tables.rollouts, row if row.is_open else row.ended(row.phase, row.description))


def _registered(draft: Draft, row: Rollout, command: RolloutAdvance) -> Rollout:
    assert row.job is not None
    register = JobRegister(
        time_ns=command.time_ns,
        job=replace(row.job, submit_time_ns=command.time_ns),
        source=row.source,
        evaluation=command.evaluation,
        next_launch_ns=command.next_launch_ns,
    )
    apply_register(draft, register)
    result, draft.changes.result = draft.changes.result, None
    if isinstance(result, EncampError):
        return row.ended(Phase.FAILED, f"the job was refused: {result}")
    assert isinstance(result, JobRegistered)
    return replace(
        row, phase=Phase.RUNNING, description="", job=None, source=None, job_version=result.version
    )


def _tell_deployment(draft: Draft, row: Rollout, command: RolloutAdvance) -> None:
    deployment = draft.tables.deployments.latest(row.key)
    if deployment is None or not deployment.active or deployment.job_version != row.job_version:
        return
    if command.phase is Phase.FAILED or (
        command.phase in _STATUS and deployment.status is DeploymentStatus.BLOCKED
    ):
        change = DeploymentChange(
            deployment_id=deployment.id, status=_STATUS[command.phase], status_description=command.description
        )
        revert = any(group.auto_revert for group in deployment.task_groups.values())
        apply_status(
            draft,
            DeploymentStatusUpdate(
                time_ns=command.time_ns, change=change, revert=revert, evaluation=command.evaluation
            ),
        )
