"""Chooses the version to which a rollback returns, by the records of a job's versions. Pure."""

import shlex
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.releases.history import Cause
from daemon.state.job_versions import same_release
from daemon.state.releases import Releases
from daemon.state.state import State


def rollback_target(state: State, current: Job, *, with_data: bool) -> Job:
    """The last good version before the last change. Raises: Conflict.

    `with_data`: before the last deployment. If its code is reverted already, that is the current version.
    """
    releases = state.releases(*current.key)
    running = replace(current, stop=False)
    candidates = (job for job in releases.good_versions() if not same_release(job, running))
    deployment = releases.last_deployment
    if with_data and deployment is not None:
        if any(each.cause is Cause.REVERT and each.version > deployment.version for each in releases.records):
            return current
        candidates = (job for job in candidates if job.version < deployment.version)
    elif releases.last_change.cause is Cause.REVERT:
        raise rolled_back(current, releases)
    if (target := next(candidates, None)) is None:
        raise Conflict(
            f'job "{current.id}" has no earlier stable version that differs from this one in more than its counts; '
            f"`encamp releases {shlex.quote(current.id)}` lists the versions"
        )
    return target


def rolled_back(current: Job, releases: Releases) -> Conflict:
    """The answer to a second rollback. It may repeat an interrupted one, so it must not go further by itself."""
    change, quoted = releases.last_change, shlex.quote(current.id)
    done = f"its data is that of snapshot {min(releases.restored.values())}" if releases.restored else ""
    if change.cause is Cause.REVERT:
        code = f"{change.user or 'the servers'} returned it to release {change.release}, as version {change.version}"
        done = f"{code}, and {done}" if done else code
    further = next(_of_earlier_releases(releases, change.release), None)
    return Conflict(
        f'job "{current.id}" is rolled back already: {done}. To choose another version from '
        f"`encamp releases {quoted}`, run `encamp job revert {quoted} {'VERSION' if further is None else further}`",
        reason="rolled_back",
        version=current.version,
    )


def _of_earlier_releases(releases: Releases, release: int) -> Iterator[int]:
    return (job.version for job in releases.good_versions() if releases.record(job.version).release < release)
