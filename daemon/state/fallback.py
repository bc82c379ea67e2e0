"""The version to which a release on probation returns if it fails. Pure.

Versions are kept by these rules when a log entry is applied, so a change of their results needs a new feature level.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from daemon.model.deployment import Deployment
from daemon.model.job import Job


def fallback_version(older: Iterable[Job], deployments: Iterable[Deployment], now_ns: int) -> Job | None:
    """The newest stable one whose own probation is over, or else the oldest. `older`: newest first."""
    stable = [version for version in older if version.stable and not version.stop]
    unproven = _on_probation(deployments, now_ns)
    proven = (version for version in stable if version.version not in unproven or version.reverts_to >= 0)
    return next(proven, stable[-1] if stable else None)


def possible_fallbacks(older: Iterable[Job], deployments: Sequence[Deployment], now_ns: int) -> set[int]:
    """The numbers of the present fallback, and of those that take its place as their probations end."""
    unproven = _on_probation(deployments, now_ns)
    fallback = fallback_version(older, deployments, now_ns) if unproven else None
    return unproven if fallback is None else {fallback.version, *unproven}


def _on_probation(deployments: Iterable[Deployment], now_ns: int) -> set[int]:
    return {deployment.job_version for deployment in deployments if deployment.is_on_probation(now_ns)}
