"""Commands about deployments. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.deployment import DeploymentChange
from daemon.model.evaluation import Evaluation
from daemon.state.commands.base import Command


class DeploymentStatusUpdate(Command, frozen=True, kw_only=True):
    """Change a deployment's status; with `revert`, the same entry reverts its job to the newest stable version.

    The job is reverted only if it is still at the deployment's version. The description says what happened.
    """

    change: DeploymentChange
    revert: bool = False
    evaluation: Evaluation | None = None


class DeploymentPromote(Command, frozen=True, kw_only=True):
    """Promote groups whose canaries are healthy. `groups` None: all of them."""

    deployment_id: str
    groups: tuple[str, ...] | None = None
    evaluation: Evaluation | None = None


class DeploymentHealth(Command, frozen=True, kw_only=True):
    """Health that a person has set. Unhealthy allocations fail the deployment; `revert`: its job is reverted, too."""

    deployment_id: str
    healthy: tuple[str, ...] = ()
    unhealthy: tuple[str, ...] = ()
    revert: bool = False
    evaluation: Evaluation | None = None


class DeploymentWait(Command, frozen=True, kw_only=True):
    """Exactly these groups wait for their dependencies. The deadline of a group that no longer waits begins again."""

    since: ClassVar[int] = 3

    deployment_id: str
    groups: tuple[str, ...] = ()
