"""Decides whether a release on probation has failed. Pure.

Theory: the node of each instance counts its crashes in the deployment, and says when a check has used up its chances.
That fails the release only if the release is to blame: it has changed the group, the node can observe the instance,
and the unchanged groups on which it depends have been ready all along.
The errors that ingress nodes see count in the same way.

Not here: what follows from a failure (rollback.py).
"""

import signal
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cached_property

from daemon.health.conditions import condition_of
from daemon.health.deadlines import Deadlines
from daemon.health.doubts import why_in_doubt
from daemon.jobspec.updates import leaves_alone
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, EvalStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Phase
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.responses import CriticalErrors, PageError, Responses
from daemon.model.releases.start_order import starts_first
from daemon.scheduler.explain.explain import explain_metric
from daemon.scheduler.reconcile.reschedule import due_at_ns
from daemon.server.controllers.deployments.rules import Fail
from daemon.state.job_versions import newest_stable, same_release
from daemon.state.state import State

#: so many crashes of one instance fail its release.
CRASHES_MAX = 3
#: for so long a new instance may give an error at its front page, or its route may still report earlier errors.
_ERRORS_NS = 15 * NS_PER_S
#: a program that is still starting gives these, or no response. Only its `healthy_deadline` ends that.
_STARTING_STATUSES = (0, 502, 503, 504)


class Release:
    """A deployment that has a probation, at one moment. `job`: in the version that it deploys."""

    def __init__(self, state: State, deployment: Deployment, job: Job, now_ns: int) -> None:
        self._state = state
        self._now_ns = now_ns
        self.deployment = deployment
        self.job = job

    @cached_property
    def fallback(self) -> Job | None:
        """The version to return to. A scaling or a revert does not end the probation of the release that it repeats."""
        deployments = self._state.deployments_by_job(*self.job.key)
        unproven = {row.job_version for row in deployments if row.is_on_probation(self._now_ns)}
        older = (old for old in self._state.job_versions(*self.job.key) if old.version < self.job.version)
        return newest_stable(
            tuple(old for old in older if not (old.version in unproven and same_release(old, self.job)))
        )

    @cached_property
    def outlines(self) -> list[AllocOutline]:
        """Of all allocations of the job."""
        return list(self._state.alloc_outlines(*self.job.key))

    def failure(self, responses: Responses) -> Fail | None:
        """None: nothing shows so far that it has failed."""
        is_running = self.deployment.status is DeploymentStatus.RUNNING
        if not (is_running or self.deployment.is_on_probation(self._now_ns)):
            return None
        for group in self.job.task_groups:
            rules = group.update
            if rules is None or not rules.probation_ns or group.once or group.name in self.job.excused_groups:
                continue
            problem = (
                self._fault(group)
                or self._page_error(group, responses.page_errors)
                or self._route_errors(group, responses.critical_errors)
                or (self._lack_of_room(group) if is_running else "")
            )
            if problem:
                return Fail(
                    f"group {group.name!r}: {problem}", rules.auto_revert or self.job.is_undone_on_failure
                )
        return None

    def is_to_blame(self, name: str) -> bool:
        """Whether the release may be the reason why this group fails now."""
        group = self.job.group(name)
        if group is None or not self._has_changed(group):
            return False
        for alloc in self._of(group):
            if alloc.deployment_id != self.deployment.id or alloc.next_allocation:
                continue
            if alloc.client_status is ClientStatus.LOST or self._is_in_doubt(alloc, group):
                return False
        return all(self._is_ready(needed, self._now_ns) for needed in self._unchanged_dependencies(group))

    # ---- crashes and checks ----

    def _fault(self, group: TaskGroup) -> str:
        """How an instance has shown that the release is broken; "": none has."""
        troubled = [alloc for alloc in self._of(group) if self._has_trouble(alloc)]
        if not (troubled and self._has_changed(group) and self._has_had_its_dependencies(group)):
            return ""
        observed = (
            self._state.whole_alloc(alloc) for alloc in troubled if not self._is_in_doubt(alloc, group)
        )
        crashes: Counter[str] = Counter()
        for alloc in sorted(observed, key=lambda alloc: (alloc.create_index, alloc.name)):
            condition = alloc.condition
            assert condition is not None and condition.trial is not None
            where = f"allocation {alloc.id[:8]}"
            # a replacement continues the count of its instance
            crashes[alloc.name] += condition.trial.crashes
            ending = f" (task {condition.crash.task!r}: {condition.crash.message})" if condition.crash else ""
            if crashes[alloc.name] >= CRASHES_MAX:
                return f"{where} has crashed {crashes[alloc.name]} times{ending}"
            if condition.trial.crashes and _stays_down(alloc, group):
                return f"{where} has crashed{ending}, and is not started again"
            # Patroni restarts PostgreSQL when roles change, so only the deadlines judge its checks
            is_meant_to_run = condition.stop is None and not alloc.terminal and group.postgres is None
            if condition.trial.failed_check and is_meant_to_run:
                return f"{where} is unhealthy: {condition.trial.failed_check}"
        return ""

    def _has_trouble(self, alloc: AllocOutline) -> bool:
        """Whether it belongs to the release, and its node has something to report about that time."""
        trial = alloc.condition.trial if alloc.condition is not None else None
        if (
            trial is None
            or trial.deployment_id != alloc.deployment_id
            or alloc.job_version != self.job.version
        ):
            return False
        is_later_replacement = not alloc.deployment_id and alloc.create_index > self.deployment.create_index
        return alloc.deployment_id == self.deployment.id or is_later_replacement

    # ---- responses ----

    def _page_error(self, group: TaskGroup, errors: Mapping[str, PageError]) -> str:
        """How a new instance keeps failing at its front page; "": none does."""
        if not errors:
            return ""
        for alloc in self._of(group):
            error = errors.get(alloc.id)
            if error is None or alloc.job_version != self.job.version or error.status in _STARTING_STATUSES:
                continue
            has_lasted = self._now_ns - error.since_ns >= _ERRORS_NS
            if has_lasted and self._has_changed(group) and self._has_had_its_dependencies(group):
                return f"allocation {alloc.id[:8]} {error.text}"
        return ""

    def _route_errors(self, group: TaskGroup, reported: Sequence[CriticalErrors]) -> str:
        """How a route of the group fails since the release; "": none does. The cause may be in a group behind it."""
        for errors in reported:
            is_new = errors.route_id not in self.deployment.failing_routes
            if errors.group != group.name or not is_new or self.fallback is None:
                continue
            if self._has_served_since(errors.last_error_ns - _ERRORS_NS) and self._has_had_its_dependencies(
                group
            ):
                return errors.text
        return ""

    def _has_served_since(self, time_ns: int) -> bool:
        """Whether the release has instances, and all were ready by then. One that is starting may well give errors."""
        new = [
            (alloc, group)
            for group in self.job.task_groups
            if not group.once and self._has_changed(group)
            for alloc in self._of(group)
            if alloc.job_version == self.job.version and not alloc.terminal
        ]
        return bool(new) and all(self._is_instance_ready(alloc, group, time_ns) for alloc, group in new)

    # ---- room ----

    def _lack_of_room(self, group: TaskGroup) -> str:
        """Why a replacement cannot start beside its old allocation; "": it can. A revert waits for room."""
        if self.job.reverts_to >= 0:
            return ""
        for evaluation in self._state.evals_by_job(*self.job.key):
            metric = evaluation.failed_tg_allocs.get(group.name)
            is_current = evaluation.snapshot_index >= self.deployment.job_spec_modify_index
            if metric is None or evaluation.status is not EvalStatus.BLOCKED or not is_current:
                continue
            replaced = self._replaced(group)
            if (
                (metric.nodes_exhausted or metric.quota_exhausted)
                and replaced
                and starts_first(group, replaced)
            ):
                reason = next(iter(explain_metric(self.job, metric)), "").rstrip(".")
                return (
                    f"there is no room to start a new instance beside the old one, which keeps serving ({reason}). "
                    "Make room, or set its order to stop-first"
                )
        return ""

    def _replaced(self, group: TaskGroup) -> list[TaskGroup]:
        """The group in the older versions that still run."""
        numbers = {alloc.job_version for alloc in self._of(group) if not alloc.terminal} - {self.job.version}
        versions = filter(
            None, (self._state.job_version(*self.job.key, number) for number in sorted(numbers))
        )
        return list(filter(None, (version.group(group.name) for version in versions)))

    # ---- who is to blame ----

    def _of(self, group: TaskGroup) -> list[AllocOutline]:
        return self._by_group.get(group.name, [])

    @cached_property
    def _by_group(self) -> dict[str, list[AllocOutline]]:
        by_group: dict[str, list[AllocOutline]] = {}
        for alloc in self.outlines:
            by_group.setdefault(alloc.task_group, []).append(alloc)
        return by_group

    def _has_changed(self, group: TaskGroup) -> bool:
        return not leaves_alone(self.fallback, self.job, group.name)

    def _is_in_doubt(self, alloc: AllocOutline, group: TaskGroup) -> bool:
        return bool(why_in_doubt(self._state, alloc, group, Deadlines(self._now_ns)))

    def _unchanged_dependencies(self, group: TaskGroup) -> list[TaskGroup]:
        """The long-running groups of the job that it needs, also through others, unless the release changes them."""
        reached = {group.name: group}
        pending = [group]
        while pending:
            for dependency in pending.pop().depends_on:
                needed = (
                    self.job.running_group(dependency.group) if dependency.job in ("", self.job.id) else None
                )
                if needed is not None and needed.name not in reached:
                    reached[needed.name] = needed
                    pending.append(needed)
        services = (needed for needed in reached.values() if not (needed.once or needed.may_complete))
        return [needed for needed in services if not self._has_changed(needed)]

    def _has_had_its_dependencies(self, group: TaskGroup) -> bool:
        began_ns = self.deployment.create_time_ns
        return all(self._is_ready(needed, began_ns) for needed in self._unchanged_dependencies(group))

    def _is_ready(self, group: TaskGroup, since_ns: int) -> bool:
        """Whether one of its instances has been ready from that time until now, and a database has kept its primary."""
        row = self._state.databases.get(self.job, group) if group.postgres is not None else None
        if row is not None and not (row.store.is_writable and row.writable_since_ns <= since_ns):
            return False
        return any(self._is_instance_ready(alloc, group, since_ns) for alloc in self._of(group))

    def _is_instance_ready(self, alloc: AllocOutline, group: TaskGroup, since_ns: int) -> bool:
        if alloc.terminal or self._is_in_doubt(alloc, group):
            return False
        condition = condition_of(self._state, alloc, group)
        return condition.phase is Phase.READY and condition.since_ns <= since_ns


def _stays_down(alloc: Allocation, group: TaskGroup) -> bool:
    """Whether its program has failed for good. An engine that restarts ends it with one of those signals."""
    crash = alloc.condition.crash if alloc.condition is not None else None
    if crash is None or crash.signal in (signal.SIGTERM, signal.SIGKILL):
        return False
    if alloc.client_status is not ClientStatus.FAILED or alloc.server_terminal or alloc.next_allocation:
        return False
    return group.reschedule_policy is None or due_at_ns(alloc, group.reschedule_policy) is None
