"""Dry runs: what registering a job would do. The scheduler runs in a worker, nothing is written."""

from collections.abc import Callable

import msgspec

from daemon.dependencies.migrations import sparing_migrations
from daemon.dependencies.reverts import without_repeats
from daemon.fleet.view import eval_input
from daemon.model.enums import Trigger
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment, is_to_retry
from daemon.model.runs.job_kinds import is_parent
from daemon.model.scheduling.outlook import GroupOutlook
from daemon.model.scheduling.plan import Attempt
from daemon.model.storage.volume import DynamicVolume
from daemon.scheduler.reconcile.run_limits import limited
from daemon.server.context import ServerContext
from daemon.server.controllers.launches.periodic import fresh
from daemon.server.leader import Leader
from daemon.state.apply.jobs import resubmitted
from daemon.state.job_versions import as_launched, same_spec
from daemon.state.kept_work import kept, moved
lazy from daemon.server.endpoints.jobs.outlook import at_once, outlook
lazy from daemon.server.why.job import explained


class DryRunner:
    """Makes the input of a dry run and explains its outcome."""

    def __init__(self, context: ServerContext, leader: Callable[[], Leader]) -> None:
        self._context = context
        self._leader = leader

    async def outlook(self, job: Job, new_volumes: tuple[DynamicVolume, ...]) -> tuple[GroupOutlook, ...]:
        """Where the job's groups would be after its whole deployment."""
        attempt, _ = await self.run(at_once(job), new_volumes)
        fleet = self._leader().evaluation.tracker.fleet
        return outlook(self._context.state, fleet, job, attempt.plan, new_volumes)

    async def run(
        self, job: Job, new_volumes: tuple[DynamicVolume, ...] = ()
    ) -> tuple[Attempt, dict[str, tuple[str, ...]]]:
        """The attempt that would follow the registration of `job`, and plain words for what would not fit.

        For a periodic or parameterized job, it is the attempt of one launch. `new_volumes` count as existing.
        """
        state = self._context.state
        if is_parent(job):
            launch = fresh(job, f"{job.id}/launch-{self._context.ids.new()[:8]}", job.submit_time_ns)
            job = msgspec.structs.replace(launch, periodic=None, parameterized_job=None)
        stored = state.job(job.namespace, job.id)
        planned = _as_registered(job, stored, state.index + 1)
        evaluation = msgspec.structs.replace(
            self._context.evaluation(planned, Trigger.JOB_REGISTER),
            annotate_plan=True,
        )
        item = eval_input(
            state,
            evaluation,
            now_ns=self._context.clock.now_ns(),
            seed=self._context.ids.seed(),
            attempt=1,
            failed_on=self._leader().quarantine.failed_on,
            planned=planned,
        )
        old_jobs = item.old_jobs
        allocs = {alloc.id: resubmitted(planned, alloc) for alloc in item.allocs}
        if stored is not None and stored is not planned:
            old_jobs += (stored,)
            allocs |= {
                alloc.id: moved(alloc, planned)
                for alloc in kept(stored, planned, item.allocs, state.feature_level)
            }
        item = msgspec.structs.replace(
            item,
            job=without_repeats(state, planned),
            old_jobs=old_jobs,
            volumes=item.volumes + new_volumes,
            allocs=tuple(allocs.values()),
            deployment=_deployment_after_submission(item.deployment, stored, planned),
        )
        attempt = await self._leader().evaluation.dry_run(limited(sparing_migrations(state, item)))
        failed = attempt.evaluation.failed_tg_allocs
        return attempt, explained(self._context.state, planned, failed)


def _deployment_after_submission(
    latest: Deployment | None, stored: Job | None, planned: Job
) -> Deployment | None:
    """The latest deployment, marked as retried if submitting the unchanged job would retry it."""
    is_changed = planned is not stored
    if latest is None or is_changed or latest.job_version != planned.version or not is_to_retry(latest):
        return latest
    return msgspec.structs.replace(latest, retried=True)


def _as_registered(job: Job, stored: Job | None, index: int) -> Job:
    """The job as it would be stored at that index. An equal spec makes no new version."""
    if stored is None:
        return msgspec.structs.replace(job, job_modify_index=index, create_index=index)
    job = as_launched(stored, job)
    if same_spec(stored, job):
        return stored
    return msgspec.structs.replace(
        job, version=stored.version + 1, job_modify_index=index, create_index=stored.create_index
    )
