"""Decides the next phase of this region's part in a rollout. Pure."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from daemon.model.enums import DeploymentStatus, EvalStatus
from daemon.model.releases.rollout import Phase, Rollout
from daemon.state.state import State

#: what is known of a region whose phase is not.
SILENT, ABSENT = "does not answer", "has not got this submission (submit the job again)"
DONE = "the job is deployed in all regions"
_DEPLOYED = (Phase.BLOCKED, Phase.SUCCESSFUL)


class Step(NamedTuple):
    """A phase, with what it waits for or why it has failed."""

    phase: Phase
    description: str = ""


def own_step(state: State, row: Rollout) -> Step:
    """This region's phase, regardless of the others. BLOCKED means that the job is deployed here."""
    if row.phase is Phase.PENDING:
        return Step(Phase.PENDING)
    job = state.job(*row.key)
    mine = (each for each in state.deployments_by_job(*row.key) if each.job_version == row.job_version)
    deployment = max(
        (each for each in mine if not each.retried), key=lambda each: each.create_index, default=None
    )
    if deployment is not None and deployment.status is DeploymentStatus.FAILED:
        return Step(Phase.FAILED, deployment.status_description)
    if job is None or job.stop or job.version != row.job_version:
        return Step(Phase.FAILED, "the job was changed or stopped in this region")
    if deployment is not None and deployment.active:
        return Step(Phase.BLOCKED if deployment.status is DeploymentStatus.BLOCKED else Phase.RUNNING)
    was_deployed_before = row.phase is not Phase.RUNNING
    if was_deployed_before:
        return Step(Phase.BLOCKED)
    # a version without a deployment is done when it has been evaluated
    evals = state.evals_by_job(*row.key)
    is_queued = any(each.status is EvalStatus.PENDING and not each.wait_until_ns for each in evals)
    return Step(Phase.RUNNING if is_queued else Phase.BLOCKED)


def next_step(row: Rollout, region: str, own: Step, others: Mapping[str, str]) -> Step:
    """This region's next phase, given its own progress. `others`: region -> its phase, SILENT or ABSENT."""
    if own.phase is Phase.FAILED:
        return own
    names = row.multiregion.names
    strategy = row.multiregion.strategy
    before = names[: names.index(region)]
    rest = [name for name in names if name != region]
    # `on_failure` chooses the regions whose failure also fails this region. If it is not set, those are the
    # earlier regions, but only until this region has deployed the job (BLOCKED)
    by_default = () if own.phase is Phase.BLOCKED else before
    decisive: dict[str, Sequence[str]] = {"fail_all": rest, "fail_local": (), "": by_default}
    if failed := [name for name in decisive[strategy.on_failure] if others[name] == Phase.FAILED]:
        return Step(Phase.FAILED, f'region "{failed[0]}" has failed')
    if own.phase is Phase.PENDING:
        busy = [name for name in before if others[name] not in (*_DEPLOYED, Phase.FAILED)]
        is_turn = not strategy.max_parallel or len(busy) < strategy.max_parallel
        return Step(Phase.RUNNING) if is_turn else Step(Phase.PENDING, _waiting(busy, others))
    if own.phase is Phase.RUNNING:
        return own
    behind = [name for name in rest if others[name] not in _DEPLOYED]
    if not behind:
        return Step(Phase.SUCCESSFUL, DONE)
    if failed := [name for name in behind if others[name] == Phase.FAILED]:
        advice = "`encamp deployment unblock` keeps this version, and `encamp deployment fail` rejects it"
        return Step(Phase.BLOCKED, f'region "{failed[0]}" has failed; {advice}')
    return Step(Phase.BLOCKED, _waiting(behind, others))


def _waiting(names: list[str], others: Mapping[str, str]) -> str:
    """Say which of these regions is awaited, preferring one whose phase is unknown."""
    for name in names:
        if others[name] in (SILENT, ABSENT):
            return f'waiting for region "{name}", which {others[name]}'
    return f'waiting for region "{names[0]}"'
