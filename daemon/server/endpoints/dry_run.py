"""Dry runs: what registering a job would do. The scheduler runs in a worker, nothing is written."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from daemon.dependencies.reverts import without_repeats
from daemon.fleet.view import eval_input
from daemon.model.deployment import Deployment, is_to_retry
from daemon.model.enums import Trigger
from daemon.model.job import Job
from daemon.model.job_kinds import is_parent
from daemon.model.plan import Attempt
from daemon.scheduler.reconcile.run_limits import limited
from daemon.server.context import ServerContext
from daemon.server.controllers.launches.periodic import fresh
from daemon.server.leader import Leader
from daemon.state.apply.jobs import resubmitted
from daemon.state.job_versions import as_launched, same_spec


class DryRunner:
    """Makes the input of a dry run and explains its outcome."""

    def __init__(self, context: ServerContext, leader: Callable[[], Leader]) -> None:
        self._context = context
        self._leader = leader

    async def run(self, job: Job) -> tuple[Attempt, dict[str, tuple[str, ...]]]:
        """The attempt that would follow the registration of `job`, and plain words for what would not fit.

        For a periodic or parameterized job, it is the attempt of one launch.
        """
        from daemon.server.why.job import explained

        state = self._context.state
        if is_parent(job):
            launch = fresh(job, f"{job.id}/launch-{self._context.ids.new()[:8]}", job.submit_time_ns)
            job = msgspec.structs.replace(launch, periodic=None, parameterized_job=None)
        before = state.job(job.namespace, job.id)
        future = _registered(job, before, state.index + 1)
        evaluation = msgspec.structs.replace(
            self._context.evaluation(future, Trigger.JOB_REGISTER),
            annotate_plan=True,
        )
        item = eval_input(
            state,
            evaluation,
            now_ns=self._context.clock.now_ns(),
            seed=self._context.ids.seed(),
            attempt=1,
            failed_on=self._leader().quarantine.failed_on,
            planned=future,
        )
        old_jobs = item.old_jobs
        if before is not None and before is not future:
            old_jobs += (before,)
        attempt = await self._leader().evaluation.dry_run(
            limited(
                msgspec.structs.replace(
                    item,
                    job=without_repeats(state, future),
                    old_jobs=old_jobs,
                    allocs=tuple(resubmitted(future, each) for each in item.allocs),
                    deployment=_submitted(item.deployment, before, future),
                )
            )
        )
        failed = attempt.evaluation.failed_tg_allocs
        return attempt, explained(self._context.state, future, failed)


def _submitted(latest: Deployment | None, before: Job | None, future: Job) -> Deployment | None:
    """The latest deployment, as it would be after the job was submitted again."""
    if (
        latest is None
        or before is not future
        or latest.job_version != future.version
        or not is_to_retry(latest)
    ):
        return latest
    return msgspec.structs.replace(latest, retried=True)


def _registered(job: Job, before: Job | None, index: int) -> Job:
    """The job as it would be stored at that index. An equal spec makes no new version."""
    if before is None:
        return msgspec.structs.replace(job, job_modify_index=index, create_index=index)
    job = as_launched(before, job)
    if same_spec(before, job):
        return before
    return msgspec.structs.replace(
        job, version=before.version + 1, job_modify_index=index, create_index=before.create_index
    )
