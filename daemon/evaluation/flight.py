"""Flight: one delivery of an evaluation, with all its attempts. Pure."""

from collections.abc import Callable

import msgspec

from daemon.model.base import NS_PER_S
from daemon.model.enums import EvalStatus, Trigger
from daemon.model.job import Job
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import EvalInput, Plan
from daemon.scheduler.reconcile.classify import node_lost

#: attempts in a row without progress, by scheduler type.
ATTEMPTS_MAX = {"service": 5, "batch": 2, "system": 5, "sysbatch": 2}


class Flight(msgspec.Struct):
    """An evaluation that was handed out, its token, and the number of attempts."""

    evaluation: Evaluation
    token: str
    attempt: int = 1
    fruitless: int = 0
    #: the check has accepted the whole last plan.
    full: bool = False
    #: nodes whose allocations the scheduler has asked for.
    seeing: set[str] = set()
    #: the lost allocations without a replacement that the scheduler was shown for this attempt.
    presumed_lost: tuple[str, ...] = ()

    def looks_at(self, node_ids: tuple[str, ...]) -> bool:
        """Add nodes whose allocations the scheduler asks for.

        True: there are new ones, so the evaluation must be handed out again. That does not count as another attempt.
        """
        before = len(self.seeing)
        self.seeing.update(node_ids)
        return len(self.seeing) > before


def presumed_lost(item: EvalInput) -> tuple[str, ...]:
    """The allocations in the scheduler's input that the return of their nodes may revive."""
    absent = {node.id for node in item.nodes if node.silent or node_lost(node)}
    shown = item.allocs if absent else ()
    return tuple(each.id for each in shown if each.node_id in absent and each.is_lost_without_replacement)


def may_retry(flight: Flight, progress: bool) -> bool:
    """Count one more attempt; False after too many attempts without progress."""
    flight.attempt += 1
    flight.fruitless = 0 if progress else flight.fruitless + 1
    return flight.fruitless < ATTEMPTS_MAX.get(flight.evaluation.type, 5)


def exhausted(evaluation: Evaluation, blocked_id: str, now_ns: int) -> tuple[Evaluation, ...]:
    """The evaluation as failed; for service and batch jobs, also a blocked one that is retried later."""
    failed = msgspec.structs.replace(
        evaluation,
        status=EvalStatus.FAILED,
        status_description=(
            f"no plan could be committed in {ATTEMPTS_MAX.get(evaluation.type, 5)} attempts without progress: "
            "other plans took the room each time"
        ),
        modify_time_ns=now_ns,
    )
    if evaluation.type in ("system", "sysbatch"):
        return (failed,)
    blocked = msgspec.structs.replace(
        evaluation,
        id=blocked_id,
        triggered_by=Trigger.MAX_PLAN_ATTEMPTS,
        status=EvalStatus.BLOCKED,
        status_description="waits for a minute before it is tried again",
        previous_eval=evaluation.id,
        escaped_computed_class=True,
        create_index=0,
        modify_index=0,
        create_time_ns=now_ns,
        modify_time_ns=now_ns,
    )
    return (msgspec.structs.replace(failed, blocked_eval=blocked_id), blocked)


def canceled(evaluation: Evaluation, now_ns: int) -> Evaluation:
    """An evaluation that a newer one of its job has made unnecessary."""
    return msgspec.structs.replace(
        evaluation,
        status=EvalStatus.CANCELED,
        status_description="a newer evaluation of the job took its place",
        modify_time_ns=now_ns,
    )


def given_up(
    evaluation: Evaluation, follow_up_id: str, seed: int, now_ns: int, *, follow_up: bool
) -> tuple[Evaluation, ...]:
    """An evaluation that was delivered too often, and a new one that retries in one to six minutes."""
    failed = msgspec.structs.replace(
        evaluation,
        status=EvalStatus.FAILED,
        status_description="no worker finished it in three deliveries; the agent's log says why",
        modify_time_ns=now_ns,
    )
    if not follow_up:
        return (failed,)
    wait_ns = 60 * NS_PER_S + seed % (300 * NS_PER_S)
    later = msgspec.structs.replace(
        evaluation,
        id=follow_up_id,
        triggered_by=Trigger.FAILED_FOLLOW_UP,
        status=EvalStatus.PENDING,
        status_description="",
        wait_until_ns=now_ns + wait_ns,
        previous_eval=evaluation.id,
        create_index=0,
        modify_index=0,
        create_time_ns=now_ns,
        modify_time_ns=now_ns,
    )
    return (msgspec.structs.replace(failed, next_eval=follow_up_id), later)


def pushed_out(
    plan: Plan, jobs: dict[tuple[str, str], Job], new_id: Callable[[], str], now_ns: int
) -> list[Evaluation]:
    """A new evaluation for each job that loses allocations to a plan, with that job's priority."""
    return [
        Evaluation(
            id=new_id(),
            namespace=job.namespace,
            job_id=job.id,
            type=job.type.value,
            priority=job.priority,
            triggered_by=Trigger.PREEMPTION,
            previous_eval=plan.eval_id if job.namespace == plan.namespace else "",
            job_modify_index=job.job_modify_index,
            create_time_ns=now_ns,
            modify_time_ns=now_ns,
        )
        for job in jobs.values()
    ]
