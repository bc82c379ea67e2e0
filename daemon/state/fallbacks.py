"""What the servers return to when a deployment fails. Pure.

Theory: a failed change takes back only itself. But `env set` during a release, or the reverse, makes one rollout of
two changes, and nothing says which of them has failed. So the newer one is taken back first. If that fails too, the
older one is taken back instead, and at last both. No combination is tried twice.
"""

from collections.abc import Iterator, Sequence

from daemon.model.enums import DeploymentStatus
from daemon.model.job import EnvOverride, Job
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.env_overrides import with_overrides, without_overrides
from daemon.model.releases.recipes import with_equals_of
from daemon.state.job_versions import same_release


class Fallbacks:
    """`old_versions`: the newest first. `stable`: the one of them that is known to be good."""

    def __init__(
        self, failed: Job, old_versions: Sequence[Job], stable: Job, deployments: Sequence[Deployment]
    ) -> None:
        self._failed = failed
        self._stable = stable
        self._since = [failed, *(job for job in old_versions if job.version > stable.version)]
        self._failures = [row for row in deployments if row.status is DeploymentStatus.FAILED]

    def of_values(self) -> Job | None:
        """For a change of values on top of a release that is not proven yet: that release as it was before."""
        failed = self._failed
        if not failed.is_undone_on_failure or _same_file(failed, self._stable):
            return None
        earlier = (job for job in self._since if _same_file(job, failed) and not job.stop)
        return next((job for job in earlier if not self._has_failed(failed, job.env_overrides)), None)

    def of_release(self) -> Job:
        """The stable version, with the newest values of `env set` with which it has not failed."""
        stable = self._stable
        overrides = next((each for each in self._wanted() if not self._has_failed(stable, each)), None)
        if overrides is None:
            return stable
        return with_equals_of(with_overrides(stable, overrides), (*reversed(self._since), stable))

    def _wanted(self) -> Iterator[tuple[EnvOverride, ...]]:
        """What people have set since the stable version, the newest first."""
        for job in self._since:
            if not any(row.has_reverted(job) for row in self._failures):
                if job.env_overrides == self._stable.env_overrides:
                    return
                yield job.env_overrides

    def _has_failed(self, file: Job, overrides: tuple[EnvOverride, ...]) -> bool:
        numbers = {self._failed.version, *(row.job_version for row in self._failures)}
        return any(
            job.version in numbers and job.env_overrides == overrides and _same_file(job, file)
            for job in self._since
        )


def _same_file(one: Job, other: Job) -> bool:
    return same_release(without_overrides(one), without_overrides(other))
