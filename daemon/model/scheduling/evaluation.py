"""Evaluation: the request to bring one job to its desired state. Pure."""

from daemon.model.base import Wire
from daemon.model.enums import EVAL_TERMINAL, EvalStatus, JobType, Trigger
from daemon.model.scheduling.metrics import AllocMetric


class Evaluation(Wire, frozen=True, kw_only=True):
    """One pass of the scheduler over one job."""

    id: str
    namespace: str = "default"
    job_id: str
    #: scheduler type: service, batch, system or sysbatch.
    type: str
    priority: int = 50
    triggered_by: Trigger
    status: EvalStatus = EvalStatus.PENDING
    status_description: str = ""
    node_id: str = ""
    deployment_id: str = ""
    #: not before this time, ns, in the cluster's time (0: at once).
    wait_until_ns: int = 0
    previous_eval: str = ""
    next_eval: str = ""
    blocked_eval: str = ""
    class_eligibility: dict[str, bool] = {}
    escaped_computed_class: bool = False
    #: the quota that a blocked evaluation waits for.
    quota_limit_reached: str = ""
    failed_tg_allocs: dict[str, AllocMetric] = {}
    queued_allocations: dict[str, int] = {}
    #: group -> why its `depends_on` holds placements back: for now, and for good.
    awaited: dict[str, str] = {}
    abandoned: dict[str, str] = {}
    #: group -> the operation whose stops wait for the disruption budget.
    budget_waits: dict[str, str] = {}
    annotate_plan: bool = False
    snapshot_index: int = 0
    job_modify_index: int = 0
    create_index: int = 0
    modify_index: int = 0
    create_time_ns: int = 0
    modify_time_ns: int = 0

    @property
    def terminal(self) -> bool:
        """Complete, failed or canceled."""
        return self.status in EVAL_TERMINAL

    @property
    def placed(self) -> bool:
        """True when everything was placed: the status is complete and no group failed to place or waits."""
        return self.status == EvalStatus.COMPLETE and not self.failed_tg_allocs and not self.awaited

    @property
    def only_node(self) -> str:
        """For a system job, the only node that the evaluation is about. "": it is about the whole job."""
        return self.node_id if self.type in (JobType.SYSTEM, JobType.SYSBATCH) else ""

    @property
    def waits_only_for_quota(self) -> bool:
        """True when only the quota has refused placements."""
        return bool(self.quota_limit_reached) and not (self.class_eligibility or self.escaped_computed_class)

    @property
    def queue_index(self) -> int:
        """Orders evaluations of one priority. A blocked one keeps the place of its job's submission."""
        return (self.status == EvalStatus.BLOCKED and self.job_modify_index) or self.create_index

    @property
    def needs_no_node(self) -> bool:
        """True when room on nodes cannot unblock it."""
        return self.waits_only_for_quota or (bool(self.awaited) and not self.failed_tg_allocs)

    def covers(self, other: Evaluation) -> bool:
        """True when this evaluation includes everything that the other evaluation of the same job is about."""
        return self.only_node in ("", other.only_node)
