"""The data that placement code shares while it builds a plan: for the whole plan, and for one group. Pure."""

from dataclasses import dataclass

from daemon.fleet.fleet import Fleet
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.plan import EvalInput
from daemon.scheduler.ids import Ids
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.working import Working


@dataclass(slots=True)
class PlanContext:
    """What all groups of a job share."""

    input: EvalInput
    job: Job
    fleet: Fleet
    ids: Ids
    working: Working
    #: the deployment that new placements join.
    deployment_id: str = ""


@dataclass(slots=True)
class GroupContext:
    """One group, its ranker, and the metric that its placements carry."""

    plan: PlanContext
    group: TaskGroup
    ranker: Ranker
    metric: AllocMetric
