"""Commands about evaluations and their plans. Pure."""

from typing import ClassVar

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.releases.deployment import Deployment, DeploymentChange
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import AllocMark, AllocStop, InPlaceUpdate, Plan
from daemon.state.commands.base import Command


class EvalsUpsert(Command, frozen=True, kw_only=True):
    """Create or replace evaluations."""

    evaluations: tuple[Evaluation, ...]


class PlanApply(Command, frozen=True, kw_only=True):
    """The accepted part of a plan, with the evaluation's outcome if the whole plan was accepted."""

    eval_id: str
    namespace: str
    job_id: str
    job_version: int
    blocks: tuple[AllocBlock, ...] = ()
    allocs: tuple[Allocation, ...] = ()
    node_epochs: dict[str, int] = {}
    stops: tuple[AllocStop, ...] = ()
    in_place: tuple[InPlaceUpdate, ...] = ()
    marks: tuple[AllocMark, ...] = ()
    deployment: Deployment | None = None
    deployment_changes: tuple[DeploymentChange, ...] = ()
    evaluations: tuple[Evaluation, ...] = ()
    #: lost allocations that the plan may replace, and that the return of their node would revive.
    presumed_lost: tuple[str, ...] = ()
    #: as in `DisruptionGrant`; 0: the plan has no voluntary stop.
    budget_index: int = 0


class PlansApply(Command, frozen=True, kw_only=True):
    """Store the plans of one answer of a worker. Each is for another job, so they do not affect each other."""

    is_decoded: ClassVar[bool] = True

    plans: tuple[PlanApply, ...]


def plan_apply(
    plan: Plan, *, time_ns: int, evaluations: tuple[Evaluation, ...] = (), presumed_lost: tuple[str, ...] = ()
) -> PlanApply:
    """The command that stores a plan, or its accepted part."""
    return PlanApply(
        time_ns=time_ns,
        eval_id=plan.eval_id,
        namespace=plan.namespace,
        job_id=plan.job_id,
        job_version=plan.job_version,
        blocks=plan.blocks,
        allocs=plan.allocs,
        node_epochs=plan.node_epochs,
        stops=plan.stops,
        in_place=plan.in_place,
        marks=plan.marks,
        deployment=plan.deployment,
        deployment_changes=plan.deployment_changes,
        evaluations=evaluations,
        presumed_lost=presumed_lost,
        budget_index=plan.snapshot_index if plan.uses_budget else 0,
    )
