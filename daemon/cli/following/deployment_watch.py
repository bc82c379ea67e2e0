"""Reports the progress of a deployment to the user who follows its job. Pure.

Theory: the caller passes the job's latest deployment again and again. While a deployment of the submitted version is
active, it sets the deadlines and handles failures. When all its canaries are healthy, following ends, unless the user
wants to see the rest.
"""

import shlex
from collections.abc import Iterator, Sequence

from msgspec import Struct, field

from daemon.cli.following.judge import Outcome, Verdict, why_bad
from daemon.cli.following.watch import Line
from daemon.cli.terminal.text import clean, short
from daemon.model.alloc import Allocation
from daemon.model.enums import DeploymentStatus
from daemon.model.monitoring.condition import Cause, Phase
from daemon.model.releases.deployment import Deployment
from daemon.model.storage.kept_data import choices
from daemon.model.wording import some_names


def _is_working(alloc: Allocation) -> bool:
    is_ready = alloc.condition is None or alloc.condition.phase is Phase.READY
    return is_ready and alloc.all_run and not (alloc.terminal or _is_failing(alloc))


def _is_failing(alloc: Allocation) -> bool:
    """Also between two crashes on probation."""
    condition = alloc.condition
    if condition is None:
        return False
    return condition.phase is Phase.FAILING or (condition.trial is not None and condition.trial.crashes > 1)


def _is_at_work(alloc: Allocation) -> bool:
    """Its node reports a crash a moment before the end of the allocation."""
    return alloc.condition is None or alloc.condition.cause not in (Cause.CRASH, Cause.SETUP)


class DeploymentWatch(Struct):
    """Follows the deployment of one job version. `until_healthy`: continue after canaries that wait for a person."""

    job_id: str
    version: int
    until_healthy: bool = False
    verbose: bool = False
    #: the names of the groups with `once`.
    migrations: frozenset[str] = frozenset()
    is_compose: bool = False
    _said: str = ""
    _stood: dict[str, tuple[int, int]] = field(default_factory=dict)

    def step(
        self, deployment: Deployment | None, allocs: Sequence[Allocation] = ()
    ) -> tuple[list[Line], Verdict | None]:
        """Lines for what has changed, and the verdict when the deployment has one.

        `allocs` are used to explain a failure.
        """
        if deployment is None or deployment.job_version != self.version:
            return [], None
        if deployment.status in (DeploymentStatus.FAILED, DeploymentStatus.CANCELLED):
            return [], self._ended(deployment, allocs)
        lines = self._news(deployment)
        if not self.until_healthy and deployment.is_promotable:
            return lines, self._promotable(deployment)
        return lines, None

    def progress(self, deployment: Deployment) -> list[Line]:
        """The progress of each group, if it has changed."""
        lines = []
        for name, group in sorted(deployment.task_groups.items()):
            stands = (group.healthy_allocs, group.unhealthy_allocs)
            if self._stood.get(name) == stands:
                continue
            self._stood[name] = stands
            bad = f", {group.unhealthy_allocs} unhealthy" if group.unhealthy_allocs else ""
            wanted = (
                group.desired_total
                if group.promoted
                else max(group.desired_canaries, 0) or group.desired_total
            )
            lines.append(Line(f'Group "{clean(name)}": {group.healthy_allocs} of {wanted} healthy{bad}'))
        return lines

    def ruled(self, deployment: Deployment | None) -> dict[str, int]:
        """Groups whose deadlines and failures are decided by the deployment, with their progress deadlines."""
        if deployment is None or not deployment.active or deployment.job_version != self.version:
            return {}
        return {name: group.require_progress_by_ns for name, group in deployment.task_groups.items()}

    def _news(self, deployment: Deployment) -> list[Line]:
        words = f"{deployment.status}: {deployment.status_description}".rstrip(": ")
        if words == self._said:
            return []
        self._said = words
        return [Line(f'Deployment "{short(deployment.id, self.verbose)}" {clean(words)}', info=True)]

    def _ended(self, deployment: Deployment, allocs: Sequence[Allocation]) -> Verdict:
        id_ = deployment.id[:8]
        how = "failed" if deployment.status == DeploymentStatus.FAILED else "was cancelled"
        return Verdict(
            Outcome.FAILED,
            f'Job "{self.job_id}": the deployment of version {self.version} {how}',
            (
                clean(deployment.status_description),
                *why_bad(allocs, self.version, deployment.status_description),
                *self.running_migrations(allocs),
                *(self._what_runs(allocs) if deployment.status == DeploymentStatus.FAILED else ()),
                *map(clean, choices(deployment, is_compose=self.is_compose)),
                f"`encamp deployment status {id_}` and `encamp job status {shlex.quote(self.job_id)}` show more.",
            ),
        )

    def running_migrations(self, allocs: Sequence[Allocation]) -> list[str]:
        """Neither the end of a deployment nor a revert ends a migration."""
        return [
            f'The migration "{clean(alloc.task_group)}" of version {alloc.job_version} keeps running, and the next '
            f"deployment waits for it; `encamp alloc stop {alloc.id[:8]}` ends it."
            for alloc in allocs
            if alloc.task_group in self.migrations and not alloc.terminal and _is_at_work(alloc)
        ]

    def _what_runs(self, allocs: Sequence[Allocation]) -> Iterator[str]:
        services = [alloc for alloc in allocs if alloc.task_group not in self.migrations]
        working = [alloc for alloc in services if _is_working(alloc)]
        # a revert gives them a newer number
        if older := {alloc.task_group for alloc in working if alloc.job_version != self.version}:
            yield clean(f"The previous version still runs in: {some_names(list(older))}.")
        failing = {
            alloc.task_group for alloc in services if alloc.job_version == self.version and _is_failing(alloc)
        }
        if down := failing - {alloc.task_group for alloc in working}:
            yield clean(f"No instance works now in: {some_names(list(down))}.")

    def _promotable(self, deployment: Deployment) -> Verdict:
        count = sum(group.desired_canaries for group in deployment.task_groups.values())
        verb = "canary is healthy and waiting" if count == 1 else "canaries are healthy and waiting"
        return Verdict(
            Outcome.PROMOTABLE,
            f'Job "{self.job_id}": {count} {verb} for promotion',
            (
                f"`encamp job promote {shlex.quote(self.job_id)}` deploys version {self.version} "
                "to the remaining allocations.",
            ),
        )
