"""Questions to the scheduler, of which nothing is written."""

import asyncio

from daemon.evaluation.messages import Result
from daemon.evaluation.service import DryRuns
from daemon.model.scheduling.plan import Attempt, EvalInput, Plan
from daemon.state.state import State
from tests.support.fleetkit import make_eval, make_group, make_job


async def test_a_worker_with_a_stale_view_is_asked_again() -> None:
    job = make_job(make_group())
    item = EvalInput(evaluation=make_eval(job), job=job, allocs=(), nodes=(), now_ns=1)
    dry, eval_id = DryRuns(State(), lambda: None), item.evaluation.id
    asking = asyncio.ensure_future(dry.run(item))
    await asyncio.sleep(0)
    assert dry.next() is item and dry.next() is None
    assert dry.answer(Result(eval_id=eval_id, resync=True))
    assert dry.next() is item
    attempt = Attempt(
        plan=Plan(eval_id=eval_id, namespace="default", job_id=job.id, job_version=0),
        evaluation=item.evaluation,
    )
    assert dry.answer(Result(eval_id=eval_id, attempt=attempt))
    assert await asking is attempt
    assert not dry.answer(Result(eval_id=eval_id, attempt=attempt))
