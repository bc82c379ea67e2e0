"""Commands about this region's part in the rollout of a multiregion job. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.evaluation import Evaluation
from daemon.model.rollout import Phase, Rollout
from daemon.state.commands.base import Command


class RolloutStage(Command, frozen=True, kw_only=True):
    """Store a pending rollout in place of the job's last one. A repetition changes nothing."""

    since: ClassVar[int] = 3

    rollout: Rollout


class RolloutAdvance(Command, frozen=True, kw_only=True):
    """Give an open rollout another phase or description, if it still has `modify_index`. Its job or deployment follows.

    From pending to running, the job is registered. `evaluation`: for the job or the deployment that changes.
    """

    since: ClassVar[int] = 3

    namespace: str
    job_id: str
    modify_index: int
    phase: Phase
    description: str = ""
    evaluation: Evaluation | None = None
    next_launch_ns: int = 0
