"""The operations that wait for the disruption budget, for `job why` and the alerts. Pure.

Theory: a waiting operation asks again and again, and is noted each time. So a wait ends by itself when its operation
proceeds or is given up, and a new leader knows all waits after a moment.
"""

from collections.abc import Iterator
from typing import NamedTuple

from daemon.health.availability import Purpose, group_availability
from daemon.health.budget import Budget
from daemon.health.regressions import regressions
from daemon.model.alloc import AllocOutline
from daemon.model.enums import DeploymentStatus
from daemon.model.job import Job
from daemon.model.policies import SECOND, UpdateStrategy
from daemon.model.scheduling.disruption import Disruption
from daemon.model.storage.volume import MOVE
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: a wait that was not noted again for so long has ended.
_LAPSE_NS = 5 * SECOND
_PURPOSES = {
    Disruption.DRAIN: Purpose.MOVE,
    Disruption.MOVE: Purpose.MOVE,
    Disruption.BACKUP: Purpose.MOVE,
    Disruption.RESTART: Purpose.RESTART,
    Disruption.TEMPLATE: Purpose.RESTART,
}
_OVERRIDES = {
    Disruption.DEPLOYMENT: "A higher max_parallel in the update block, or a lower count, lets it continue.",
    Disruption.SCALE_DOWN: "`encamp alloc stop` stops a surplus instance anyway, or replaces a failing one.",
    Disruption.HANDOVER: "`encamp alloc stop` stops an instance anyway.",
    Disruption.DRAIN: "`encamp alloc stop` replaces an instance now; the drain's deadline or -force ends the wait.",
    Disruption.RESTART: "A higher -batch-size, or -all, lets it continue.",
    Disruption.TEMPLATE: "`encamp alloc restart` restarts an instance anyway.",
    Disruption.MOVE: "A higher max_parallel in the migrate block lets it continue; `encamp volume cancel` ends it.",
    Disruption.BACKUP: "A scheduled backup continues after an hour anyway; `encamp volume cancel` ends it.",
}


class Wait(NamedTuple):
    """An operation that waits for a group's budget. `since_ns`: since when it has made no progress."""

    job: Job
    group: str
    disruption: Disruption
    since_ns: int

    def is_overdue(self, now_ns: int) -> bool:
        """Whether it has lasted longer than an instance may take to stop and to become available again."""
        group = self.job.group(self.group)
        groups = self.job.task_groups if group is None else (group,)
        limit_ns = 0
        for group in groups:
            update = group.update or UpdateStrategy()
            deadline_ns = max(update.healthy_deadline_ns, (group.migrate or update).healthy_deadline_ns)
            limit_ns = max(limit_ns, group.stop_limit_ns + deadline_ns)
        return now_ns - self.since_ns > limit_ns

    def describe(self, state: State, now_ns: int) -> str:
        """What the operation waits for, and how to end the wait."""
        if self.disruption is Disruption.DRAIN and (volume := _moving_volume(state, self.job)):
            return f'The drain of group "{self.group}" waits while the volume "{volume}" of its job moves.'
        if self.disruption is Disruption.DEPLOYMENT and (short := self._regressed_alloc(state, now_ns)[:8]):
            return (
                f'The deployment waits for allocation {short} of group "{self.group}", which is not '
                f"available; see `encamp alloc status {short}`."
            )
        advice = _OVERRIDES[self.disruption]
        deployment = state.latest_deployment(*self.job.key)
        if deployment is not None and deployment.status is DeploymentStatus.FAILED:
            advice += " The last deployment has failed; `encamp job revert` restores a working version."
        group = self.job.running_group(self.group)
        if group is None or self.disruption is Disruption.HANDOVER:
            subject = "The removed group" if self.job.group(self.group) is None else "The group"
            return f'{subject} "{self.group}" serves its routes until its successor is available. {advice}'
        for alloc in state.alloc_outlines(*self.job.key):
            if not alloc.terminal and (agent := restarting_agent(state, alloc)):
                advice = f"The agent of node {agent} is restarting. {advice}"
                break
        purpose = _PURPOSES.get(self.disruption, Purpose.UPDATE)
        budget = Budget(group_availability(state, self.job, group, purpose, now_ns))
        return f'The {self.disruption} waits for the disruption budget of group "{group.name}": {budget}. {advice}'

    def _regressed_alloc(self, state: State, now_ns: int) -> str:
        """The id of an allocation of the group that keeps the deployment from succeeding, or ""."""
        deployment = state.latest_deployment(*self.job.key)
        if deployment is None or not deployment.may_succeed:
            return ""
        found = regressions(state, deployment, now_ns)
        return next((each.alloc_id for each in found if each.group == self.group), "")


def _moving_volume(state: State, job: Job) -> str:
    """The name of a volume of the job that is being moved, or ""."""
    for volume in state.volumes.of_job(job):
        if volume.step and volume.operation is not None and volume.operation.kind == MOVE:
            return volume.name
    return ""


def restarting_agent(state: State, alloc: AllocOutline) -> str:
    """The name of the allocation's node, while that can take no orders because its agent restarts."""
    return state.restarting_nodes.get(alloc.node_id, "")


class _Span(NamedTuple):
    since_ns: int
    noted_ns: int


class Waits:
    """The current waits of all jobs. One per leader."""

    def __init__(self) -> None:
        self._spans: dict[JobKey, dict[tuple[str, Disruption], _Span]] = {}

    def note(self, key: JobKey, group: str, disruption: Disruption, now_ns: int) -> None:
        """The operation has been refused a stop just now."""
        spans = self._spans.setdefault(key, {})
        before = spans.get((group, disruption))
        since_ns = now_ns
        if before is not None and now_ns - before.noted_ns <= _LAPSE_NS:
            since_ns = before.since_ns
        spans[group, disruption] = _Span(since_ns, now_ns)

    def forget(self, key: JobKey) -> None:
        """The budget of the job has allowed a stop, or the job is gone."""
        self._spans.pop(key, None)

    def of_job(self, job: Job, now_ns: int) -> list[Wait]:
        return [
            Wait(job, group, disruption, span.since_ns)
            for (group, disruption), span in self._spans.get(job.key, {}).items()
            if now_ns - span.noted_ns <= _LAPSE_NS and not job.stop
        ]

    def current(self, state: State, now_ns: int) -> Iterator[Wait]:
        for key in self._spans:
            if (job := state.job(*key)) is not None:
                yield from self.of_job(job, now_ns)
