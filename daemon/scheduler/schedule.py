"""schedule: (evaluation, job view, fleet) -> plan. The scheduler's only entry point. Pure.

Theory: the same input, fleet and seed give the same attempt in every process. The evaluation of an unknown job type
fails, with a reason.
"""

from collections.abc import Callable, Mapping

import msgspec

from daemon.fleet.fleet import Fleet
from daemon.model.enums import EvalStatus, JobType
from daemon.model.scheduling.plan import Attempt, EvalInput, Neighbour, Plan
from daemon.scheduler.generic import generic_attempt
from daemon.scheduler.system import system_attempt

Look = Callable[[tuple[str, ...]], Mapping[str, tuple[Neighbour, ...]]]


def schedule_seeing(input_: EvalInput, fleet: Fleet, look: Look) -> Attempt:
    """Repeat the attempt until it has seen all nodes that it asks for. `look` gives the allocations on them."""
    while (attempt := schedule(input_, fleet)).wants_nodes:
        seen = {**input_.neighbours, **look(attempt.wants_nodes)}
        if len(seen) == len(input_.neighbours):
            break
        input_ = msgspec.structs.replace(input_, neighbours=seen)
    return attempt


def schedule(input_: EvalInput, fleet: Fleet) -> Attempt:
    """One attempt at the evaluation. Changes neither the fleet nor the input."""
    if input_.reserved:
        with fleet.without(input_.reserved):
            return schedule(msgspec.structs.replace(input_, reserved=()), fleet)
    kind = input_.job.type.value if input_.job else input_.evaluation.type
    if kind in (JobType.SERVICE, JobType.BATCH):
        return generic_attempt(input_, fleet)
    if kind in (JobType.SYSTEM, JobType.SYSBATCH):
        return system_attempt(input_, fleet)
    evaluation = input_.evaluation
    failed = msgspec.structs.replace(
        evaluation, status=EvalStatus.FAILED, status_description=f'no scheduler knows the job type "{kind}"'
    )
    plan = Plan(
        eval_id=evaluation.id, namespace=evaluation.namespace, job_id=evaluation.job_id, job_version=0
    )
    return Attempt(plan=plan, evaluation=failed)
