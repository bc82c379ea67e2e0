"""How far each group of a service or system job is with a version. Pure.

Theory: a deployment counts only the health that nodes report, so its groups do the same while it is active. Otherwise
an instance must also be available now. One that its node has not judged must have been so for `GRACE_NS`.
"""

from collections import defaultdict
from functools import cached_property

from daemon.api.outcomes import Stage, Standing
from daemon.health.availability import Assessor, Purpose
from daemon.health.conditions import condition_of
from daemon.health.doubts import why_in_doubt
from daemon.health.outcomes.attempt import Attempt
from daemon.health.regressions import unavailable_allocs
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import TaskGroup
from daemon.model.monitoring.condition import Cause
from daemon.model.monitoring.last_words import has_failed, reported_health
from daemon.model.scheduling.disruption import Availability

#: how long a node may need to report the health of tasks that have met their conditions.
GRACE_NS = 5 * NS_PER_S


def tallies(attempt: Attempt) -> list[Tally]:
    by_group = defaultdict(list)
    for alloc in attempt.all_allocs:
        by_group[alloc.task_group].append(alloc)
    return [
        Tally(attempt, group, by_group[group.name]) for group in attempt.job.task_groups if group.is_wanted
    ]


class Tally:
    """Counts the allocations of one group. `allocs`: those of all versions."""

    def __init__(self, attempt: Attempt, group: TaskGroup, allocs: list[AllocOutline]) -> None:
        self._attempt = attempt
        self._allocs = allocs
        self.group = group
        deployment = attempt.deployment
        #: its part of an active deployment, which then decides about its deadlines and failures.
        self.part = deployment.task_groups.get(group.name) if deployment and deployment.active else None
        self.waits_for = attempt.awaited.get(group.name, "")
        self._own = [alloc for alloc in allocs if alloc.job_version == attempt.job.version]
        #: those that are meant to run, or to have run.
        self.members = [alloc for alloc in self._own if not (alloc.server_terminal or alloc.next_allocation)]
        self._running = [alloc for alloc in self.members if alloc.client_status is ClientStatus.RUNNING]
        self.failed = list(filter(has_failed, self.members))

    @cached_property
    def wanted(self) -> int:
        job = self._attempt.job
        wanted = len(self.members) if job.type is JobType.SYSTEM else self.group.count
        if not self.group.may_complete:
            return wanted
        # what has completed is not updated to a version that a scaling or a revert has made
        earlier = (alloc for alloc in self._allocs if alloc.job_version < job.version)
        return wanted - sum(_has_completed(alloc) and not alloc.server_terminal for alloc in earlier)

    @cached_property
    def proven(self) -> list[AllocOutline]:
        """Those that have become healthy, whatever they do now."""
        if self.part is not None:
            return [alloc for alloc in self.members if reported_health(alloc)]
        attempt = self._attempt
        earlier_ns = attempt.deadlines.now_ns - GRACE_NS
        assessor = Assessor(attempt.state, attempt.job, self.group, Purpose.UPDATE, earlier_ns)
        proven = [alloc for alloc in self.members if self.group.may_complete and _has_completed(alloc)]
        for alloc in self._running:
            health = reported_health(alloc)
            if health or (health is None and assessor.of(alloc) is Availability.AVAILABLE):
                proven.append(alloc)
        return proven

    @cached_property
    def unavailable(self) -> dict[str, str]:
        """By id, why running allocations cannot be relied on now."""
        attempt, group = self._attempt, self.group
        state, job = attempt.state, attempt.job
        # the deployment of a system job leaves out the nodes whose driver is unhealthy
        expected = self._running
        if job.type is JobType.SYSTEM:
            live = (alloc for alloc in self._allocs if not alloc.terminal)
            expected = [alloc for alloc in live if alloc.client_status is ClientStatus.RUNNING]
        # whatever `health_check` says, a task that waits for its restart does not work
        restarted = (alloc for alloc in self._running if alloc.id in state.restarted(job.key))
        crashed = (alloc for alloc in restarted if condition_of(state, alloc, group).cause is Cause.CRASH)
        unready = (*unavailable_allocs(state, job, group, self._running, attempt.deadlines.now_ns), *crashed)
        reasons = {
            alloc.id: condition_of(state, alloc, group).explanation or "it has not been ready for long enough"
            for alloc in unready
        }
        doubts = ((alloc.id, why_in_doubt(state, alloc, group, attempt.deadlines)) for alloc in expected)
        return reasons | {id_: doubt for id_, doubt in doubts if doubt}

    @cached_property
    def healthy(self) -> int:
        if self.part is not None:
            return len(self.proven)
        return sum(alloc.id not in self.unavailable for alloc in self.proven)

    @property
    def counts(self) -> bool:
        """Whether it has a say in the verdict."""
        return self.group.schedule is None and self.group.name not in self._attempt.excused

    @property
    def is_done(self) -> bool:
        if self.waits_for:
            return False
        if self.group.once and self.part is None:
            # it may have completed in an earlier version
            return all(alloc.client_terminal for alloc in self.members)
        return self.healthy >= self.wanted and (self.part is not None or not self.unavailable)

    def standing(self, *, has_succeeded: bool) -> Standing:
        stage = self._stage()
        if stage is Stage.WAITING and has_succeeded and self.is_done:
            stage = Stage.UNCHANGED
        texts = {
            Stage.SCHEDULED: f"scheduled: {self.group.schedule}",
            Stage.EXCUSED: "unchanged, and was failing before",
            **dict.fromkeys((Stage.CHANGING, Stage.HEALTHY), f"{self.healthy} of {self.wanted} healthy"),
        }
        return Standing(
            group=self.group.name,
            stage=stage,
            text=texts.get(stage, stage.value),
            wanted=self.wanted,
            running=len(self._running),
            healthy=self.healthy,
            unhealthy=len(self.failed),
            is_migration=self.group.once,
            waits_for=self.waits_for,
            trouble=self._trouble if self.counts else "",
            deadline_ns=self.part.require_progress_by_ns if self.part is not None else 0,
        )

    def _stage(self) -> Stage:
        group, job = self.group, self._attempt.job
        if not self.counts:
            return Stage.EXCUSED if group.schedule is None else Stage.SCHEDULED
        new = [alloc for alloc in self._own if alloc.create_index >= self._attempt.first_index]
        if (group.once or group.may_complete) and sum(map(_has_completed, new)) >= group.count:
            return Stage.COMPLETED
        if group.once:
            if any(not alloc.terminal for alloc in self._allocs):
                return Stage.RUNNING
            # a revert does not repeat it
            return Stage.UNCHANGED if job.reverts_to >= 0 else Stage.WAITING
        live = sum(not alloc.terminal for alloc in self._own)
        if not live:
            return Stage.WAITING
        if not new and live >= group.count and not self._trouble:
            return Stage.UNCHANGED
        is_growing = job.type is JobType.SYSTEM and self.part is not None
        return Stage.HEALTHY if self.is_done and not is_growing else Stage.CHANGING

    @cached_property
    def _trouble(self) -> str:
        """Of an instance that this attempt has started, or that it keeps."""
        attempt = self._attempt
        restarted = attempt.state.restarted(attempt.job.key)
        # deriving a condition is slow
        telling = (
            alloc for alloc in self._own if alloc.condition or alloc.is_unhealthy or alloc.id in restarted
        )
        for alloc in telling:
            if alloc.terminal and alloc.create_index < attempt.first_index:
                continue
            condition = condition_of(attempt.state, alloc, self.group)
            has_trouble = condition.crash or condition.trial or condition.is_failing or alloc.is_unhealthy
            if has_trouble and condition.explanation:
                return condition.explanation
        return ""


def _has_completed(alloc: AllocOutline) -> bool:
    return alloc.client_status is ClientStatus.COMPLETE
