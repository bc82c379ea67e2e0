"""Attempt: what the state knows about the try to run one version of a job. Pure."""

import shlex
from collections.abc import Iterable
from functools import cached_property

from msgspec.structs import replace

from daemon.api.outcomes import AilingAllocation, JobOutcomeQuery
from daemon.api.output import without_output
from daemon.health.deadlines import Deadlines
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.enums import EvalStatus, Trigger
from daemon.model.job import Job
from daemon.model.monitoring.last_words import ailment, has_failed, is_ailing, last_words
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.state import State

_AILING_MAX = 5


class Attempt:
    """A view for one moment. `job`: the version. `quotes`: the caller may read the output of tasks."""

    def __init__(
        self, state: State, job: Job, query: JobOutcomeQuery, deadlines: Deadlines, *, quotes: bool
    ) -> None:
        self.state = state
        self.job = job
        self.query = query
        self.deadlines = deadlines
        self.quotes = quotes
        self.current = state.job(*job.key) or job
        self.quoted_id = shlex.quote(job.id)
        self.migrations = {group.name for group in job.task_groups if group.once}
        self.deployment = next(filter(self._is_own, state.deployments_by_job(*job.key)), None)
        #: allocations from this index on are its work. A repeated submission goes on with the first one's deployment.
        self.first_index = job.job_modify_index
        if self.deployment is None:
            self.first_index = max(self.first_index, query.since_index)
        #: the groups that do not count. A submission that has changed nothing excuses none.
        self.excused = job.excused_groups if self.first_index == job.job_modify_index else ()

    def _is_own(self, row: Deployment) -> bool:
        if self.query.deployment_id:
            return row.id == self.query.deployment_id
        is_recent = row.modify_index >= max(self.query.since_index, self.job.job_modify_index)
        return row.job_version == self.job.version and (row.active or (is_recent and not row.retried))

    def of(self, later: Job) -> Attempt:
        """That of a later version, for the same caller."""
        query = replace(self.query, deployment_id="")
        return Attempt(self.state, later, query, self.deadlines, quotes=self.quotes)

    @cached_property
    def revert(self) -> Job | None:
        """The version with which the servers have reverted it."""
        row = self.deployment
        following = self.state.job_version(*self.job.key, self.job.version + 1)
        return (
            following if row is not None and following is not None and row.has_reverted(following) else None
        )

    @property
    def is_superseded(self) -> bool:
        return self.current.version != self.job.version

    @cached_property
    def all_allocs(self) -> list[AllocOutline]:
        """Of all versions."""
        return list(self.state.alloc_outlines(*self.job.key))

    @cached_property
    def allocs(self) -> list[AllocOutline]:
        return [alloc for alloc in self.all_allocs if alloc.job_version == self.job.version]

    def whole(self, outline: AllocOutline) -> Allocation:
        """As the caller may see it."""
        alloc = self.state.whole_alloc(outline)
        return alloc if self.quotes else without_output(alloc)

    @cached_property
    def ailing(self) -> list[Allocation]:
        """The newest few. Only suspects are read whole, because that is slow."""
        restarted = self.state.restarted(self.job.key)
        suspects = (
            alloc
            for alloc in self.allocs
            if has_failed(alloc) or alloc.id in restarted or _has_crashed(alloc) or _has_ended_unjudged(alloc)
        )
        ailing = []
        for outline in sorted(suspects, key=lambda alloc: alloc.create_index, reverse=True):
            if is_ailing(alloc := self.whole(outline)):
                ailing.append(alloc)
            if len(ailing) == _AILING_MAX:
                break
        return ailing

    @cached_property
    def evaluations(self) -> list[Evaluation]:
        """All of the job, the oldest first."""
        return self.state.evals_by_job(*self.job.key)

    @cached_property
    def submission(self) -> Evaluation | None:
        """The evaluation of the version's latest submission, or the last one that has continued its work."""
        index = self.job.job_modify_index
        own = (
            evaluation
            for evaluation in reversed(self.evaluations)
            if evaluation.create_index == index
            or (evaluation.triggered_by == Trigger.JOB_REGISTER and evaluation.job_modify_index == index)
        )
        evaluation = next(own, None)
        while evaluation is not None and evaluation.placed and evaluation.next_eval:
            evaluation = self.state.eval(evaluation.next_eval)
        return evaluation

    @cached_property
    def last_pass(self) -> Evaluation | None:
        """The evaluation in which the scheduler has last looked at the job."""
        passes = (row for row in self.evaluations if row.status in (EvalStatus.BLOCKED, EvalStatus.COMPLETE))
        return max(passes, key=lambda row: (row.modify_index, row.create_index), default=None)

    @property
    def awaited(self) -> dict[str, str]:
        """By group, the dependency that holds it back."""
        return self.last_pass.awaited if self.last_pass is not None else {}

    @property
    def is_being_evaluated(self) -> bool:
        return any(
            row.status is EvalStatus.PENDING and row.wait_until_ns <= self.deadlines.now_ns
            for row in self.state.open_evals(*self.job.key)
        )

    @property
    def logs_hint(self) -> str:
        return f"`encamp job logs -stderr -all {self.quoted_id}` shows the full error output."


def _has_crashed(alloc: AllocOutline) -> bool:
    return alloc.condition is not None and (alloc.condition.crash or alloc.condition.trial) is not None


def _has_ended_unjudged(alloc: AllocOutline) -> bool:
    return alloc.condition is None and alloc.terminal


def described(allocs: Iterable[Allocation]) -> tuple[AilingAllocation, ...]:
    return tuple(
        AilingAllocation(
            id=alloc.id,
            group=alloc.task_group,
            ailment=ailment(alloc),
            has_failed=has_failed(alloc),
            lines=tuple(last_words(alloc)),
        )
        for alloc in allocs
    )
