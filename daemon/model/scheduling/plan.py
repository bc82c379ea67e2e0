"""Plan: what the scheduler proposes for one evaluation; and EvalInput: the data on which it decides. Pure.

Theory: the scheduler is a function `(EvalInput, Fleet) -> Attempt`. It never blocks and never retries. When only a part
of a plan is committed, the leader starts the evaluation again with newer data, and counts the attempts.
"""

from daemon.model.alloc import Allocation, AllocBlock, RescheduleTracker
from daemon.model.base import Wire
from daemon.model.enums import ClientStatus, DesiredStatus, NodeStatus
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment, DeploymentChange
from daemon.model.resources import AllocatedResources, Usage
from daemon.model.runs.one_off import Home
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.budget import QuotaView
from daemon.model.scheduling.disruption import GroupAvailability
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.csi import CSIView
from daemon.model.storage.volume import Binding, DynamicVolume, ReservedRoom, VolumeClaim, VolumeWriter


class AllocStop(Wire, frozen=True, kw_only=True):
    """An allocation that shall stop. With `replaced_by`: only if that placement is committed as well.

    With `desired_status` evict, it makes room for `replaced_by`, an allocation of another job.
    """

    alloc_id: str
    node_id: str
    desired_status: DesiredStatus = DesiredStatus.STOP
    desired_description: str = ""
    #: None for an eviction.
    reason: StopReason | None = None
    #: `lost` for an allocation whose node is down or gone; None keeps the status that the node reported.
    client_status: ClientStatus | None = None
    followup_eval_id: str = ""
    replaced_by: str = ""
    #: its replacement, if an earlier plan has started that first.
    next_allocation: str = ""


class InPlaceUpdate(Wire, frozen=True, kw_only=True):
    """An allocation that continues under a newer job version. It keeps its id, ports and metrics."""

    alloc_id: str
    node_id: str
    job_version: int
    job_spec_index: int
    allocated_resources: AllocatedResources
    deployment_id: str = ""


class AllocMark(Wire, frozen=True, kw_only=True):
    """A note on an allocation that stays: the id of a pending follow-up evaluation, or `no placement`.

    `unknown`: the servers have lost contact with its node. `reconnected`: it came back in time and keeps its place.
    """

    alloc_id: str
    unknown: bool = False
    reconnected: bool = False
    followup_eval_id: str | None = None
    reschedule_tracker: RescheduleTracker | None = None


class Plan(Wire, frozen=True, kw_only=True):
    """Proposed writes. `job_version` and the epochs are checked again when the plan is applied."""

    eval_id: str
    namespace: str
    job_id: str
    job_version: int
    priority: int = 50
    all_at_once: bool = False
    snapshot_index: int = 0
    #: its stops rely on the availability at `snapshot_index`.
    uses_budget: bool = False
    #: new placements, as columns.
    blocks: tuple[AllocBlock, ...] = ()
    #: placements that replace another allocation, as rows.
    allocs: tuple[Allocation, ...] = ()
    #: node id -> epoch, for `allocs` (blocks have their own).
    node_epochs: dict[str, int] = {}
    #: the nodes of `EvalInput.closed_homes`.
    closed_homes: tuple[str, ...] = ()
    stops: tuple[AllocStop, ...] = ()
    in_place: tuple[InPlaceUpdate, ...] = ()
    marks: tuple[AllocMark, ...] = ()
    annotations: dict[str, GroupAnnotation] = {}
    #: a deployment that starts with this plan.
    deployment: Deployment | None = None
    #: deployments that end with this plan: complete, or cancelled by a newer version.
    deployment_changes: tuple[DeploymentChange, ...] = ()

    @property
    def empty(self) -> bool:
        """True when the plan writes nothing."""
        placing = self.blocks or self.allocs or self.stops or self.in_place or self.marks
        return not (placing or self.deployment or self.deployment_changes)

    @property
    def placements(self) -> int:
        """How many allocations the plan would create."""
        return sum(block.count for block in self.blocks) + len(self.allocs)


class NodeView(Wire, frozen=True, kw_only=True):
    """State of a node that has allocations of the job. A node that is missing here does not exist any more."""

    id: str
    status: NodeStatus
    draining: bool = False
    ready: bool = True
    #: it is lost, and its work is replaced later.
    held: bool = False
    #: its agent is restarting, and has been silent for so long that `disconnect` blocks apply.
    silent: bool = False


class Neighbour(Wire, frozen=True, kw_only=True):
    """An allocation of another job with lower priority: the resources that it uses, and what preempting it would
    mean."""

    alloc_id: str
    namespace: str
    job_id: str
    task_group: str
    priority: int
    #: max_parallel of the group's migrate block; 0: it has none.
    max_parallel: int = 0
    usage: Usage
    ports: tuple[int, ...] = ()
    #: cores and device instances (daemon/fleet/units.py).
    units: tuple[str, ...] = ()

    @property
    def group_key(self) -> tuple[str, str, str]:
        """Namespace, job and group."""
        return (self.namespace, self.job_id, self.task_group)


class Hold(Wire, frozen=True, kw_only=True):
    """Why a group gets no new allocation. `is_final`: it does not wait for that to change."""

    reason: str
    is_final: bool = False


class GroupProgress(Wire, frozen=True, kw_only=True):
    """What the scheduler must know of a batch group's allocations that it is not shown."""

    #: a bit for the number of each one that has ended and keeps its place, little endian.
    finished: bytes = b""
    #: with `inputs`: the nodes on which its task cannot start, and whether it has started on any.
    unfit_nodes: tuple[str, ...] = ()
    has_started: bool = False


class EvalInput(Wire, frozen=True, kw_only=True):
    """All data for the scheduler besides the fleet, taken at one index."""

    evaluation: Evaluation
    #: the job's latest version; None: the job was purged.
    job: Job | None
    #: older versions that live allocations refer to.
    old_jobs: tuple[Job, ...] = ()
    #: allocations of the job that are not terminal on both sides, and those that a rule may need (batch: all; service:
    #: failed ones that are not replaced yet). Running ones have task states only if a rule of the job needs them.
    allocs: tuple[Allocation, ...] = ()
    #: by group, if `allocs` leaves out those of a batch job that have ended for good.
    progress: dict[str, GroupProgress] = {}
    nodes: tuple[NodeView, ...] = ()
    #: node id -> allocations that this job may preempt; only for nodes that an earlier attempt asked for.
    neighbours: dict[str, tuple[Neighbour, ...]] = {}
    #: although its type may not preempt, this job may take the room of a batch job's inputs.
    displaces_inputs: bool = False
    #: the job's latest deployment, active or not.
    deployment: Deployment | None = None
    #: node id -> weight of the job's recent failures there, 0 to 1; nodes without failures are left out.
    failures: dict[str, float] = {}
    #: allocation id -> length of the chain of allocations, this one included, that were lost with their nodes before
    #: they started.
    losses: dict[str, int] = {}
    #: dynamic host volumes of the job's namespace that its groups may use, on all nodes.
    volumes: tuple[DynamicVolume, ...] = ()
    #: volume id -> groups that have mounted it read-write.
    writers: dict[str, tuple[VolumeWriter, ...]] = {}
    #: volumes that the job's sticky groups have used.
    claims: tuple[VolumeClaim, ...] = ()
    #: where its allocation indexes have their data.
    bindings: tuple[Binding, ...] = ()
    #: what moves and restores have reserved for other jobs.
    reserved: tuple[ReservedRoom, ...] = ()
    #: the CSI volumes that its groups may use; None: there are none.
    csi: CSIView | None = None
    #: the quota of the job's namespace, if it limits anything in this region.
    quota: QuotaView | None = None
    #: for a run of a colocated job; None: any node will do.
    home: Home | None = None
    #: by group: the draining or ineligible nodes that take it, because its data keeps it there.
    closed_homes: dict[str, tuple[str, ...]] = {}
    #: the groups with `postgres` that have a database, of which there can be standbys.
    founded: tuple[str, ...] = ()
    #: the groups whose `depends_on` is not met.
    holds: dict[str, Hold] = {}
    #: by group, where instances may have to stop: their availability, by the rules of `update` and of `migrate`.
    for_updates: dict[str, GroupAvailability] = {}
    for_moves: dict[str, GroupAvailability] = {}
    #: the groups that keep the deployment from succeeding, because instances that it has counted are not available.
    regressed_groups: tuple[str, ...] = ()
    #: an ingress node will ask new instances with routes for a first response.
    has_prober: bool = False
    #: node pools that the job's namespace may not use; an explanation names neither them nor their nodes.
    forbidden_pools: tuple[str, ...] = ()
    #: the settings for the job's node pool.
    config: SchedulerConfig = SchedulerConfig()
    index: int = 0
    #: the cluster's time, ns.
    now_ns: int = 0
    #: for new ids and for breaking ties; different for each evaluation and attempt.
    seed: int = 0
    attempt: int = 1

    def finished(self, group_name: str) -> int:
        """`GroupProgress.finished` as a number."""
        progress = self.progress.get(group_name)
        return int.from_bytes(progress.finished, "little") if progress is not None else 0


class Attempt(Wire, frozen=True, kw_only=True):
    """The scheduler's answer."""

    plan: Plan
    #: the evaluation as it shall be stored if the whole plan is committed.
    evaluation: Evaluation
    #: blocked and follow-up evaluations to create with the plan.
    new_evals: tuple[Evaluation, ...] = ()
    #: nodes whose allocations the scheduler needs to see before it can decide. If set, the plan is not valid.
    wants_nodes: tuple[str, ...] = ()


class PlanResult(Wire, frozen=True, kw_only=True):
    """Which parts of a plan were committed."""

    full: bool = True
    #: node id -> why the part for this node was refused.
    rejected: dict[str, str] = {}
    refresh_index: int = 0
    alloc_index: int = 0
