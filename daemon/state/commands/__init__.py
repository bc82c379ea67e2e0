"""Commands: the entries of the replicated log, the only things that change the state.

Theory: an entry carries all ids and the leader's time; `apply` reads no clock and makes no ids. The envelope
has a schema version; an entry of a later version is refused, never skipped.
Pure.
"""

from __future__ import annotations

from typing import ClassVar

from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, DesiredTransition, NetworkStatus
from daemon.model.base import Strict
from daemon.model.deployment import Deployment, DeploymentChange
from daemon.model.enums import ClientStatus, Eligibility, NodeStatus
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job, JobSource
from daemon.model.node import DrainStrategy, Node, NodeEvent, NodeQuarantine
from daemon.model.plan import AllocMark, AllocStop, InPlaceUpdate, Plan
from daemon.model.scheduler_config import SchedulerConfig
from daemon.model.service import ServiceInstance
from daemon.state.commands.base import Command
from daemon.state.commands.clock import CalendarStep, LaunchesReplan
from daemon.state.commands.cluster import (
    AutopilotConfigSet,
    ClusterInit,
    FeatureLevelSet,
    MembersSet,
    Noop,
    RestoreEnd,
    RestorePart,
    ServersForget,
    ServerUpsert,
)
from daemon.state.commands.keys import KeyEnrol, KeysRevoke
from daemon.state.commands.release import NodesRelease
from daemon.state.commands.scopes import NamespaceDelete as NamespaceDelete
from daemon.state.commands.scopes import NamespaceUpsert as NamespaceUpsert
from daemon.state.commands.scopes import NodePoolDelete as NodePoolDelete
from daemon.state.commands.scopes import NodePoolUpsert as NodePoolUpsert
from daemon.state.commands.services import ServiceDelete as ServiceDelete
from daemon.state.commands.variables import (
    RootKeysPut,
    VariableAcquire,
    VariableDelete,
    VariablePut,
    VariableRelease,
    VariablesReseal,
)
from daemon.state.commands.volumes import VolumesForget as VolumesForget
from daemon.state.commands.volumes import VolumesPut as VolumesPut


class JobRegister(Command, frozen=True, kw_only=True):
    """Create a job or make a new version of it. An equal spec makes no new version.

    The evaluation is created in any case. `enforce_index`: None, or the job_modify_index that must be current
    (0: must not exist); otherwise Conflict.
    """

    job: Job
    source: JobSource | None = None
    evaluation: Evaluation | None = None
    enforce_index: int | None = None
    #: for a periodic job: when it is first due, by the leader's clock and time zones.
    next_launch_ns: int = 0


class JobDeregister(Command, frozen=True, kw_only=True):
    """Stop a job (a new version with stop=true), or purge it with all that belongs to it."""

    namespace: str
    job_id: str
    purge: bool = False
    evaluation: Evaluation | None = None
    no_shutdown_delay: bool = False


class PeriodicLaunch(Command, frozen=True, kw_only=True):
    """Launch a periodic job for one time. `skip`: only record it, with this reason. Forced ones ignore overlap."""

    namespace: str
    job_id: str
    launch_ns: int
    next_ns: int = 0
    forced: bool = False
    skip: str = ""
    child: Job | None = None
    evaluation: Evaluation | None = None


class JobDispatch(Command, frozen=True, kw_only=True):
    """Register a dispatched child; its `parent_id` names the parameterized job."""

    child: Job
    evaluation: Evaluation | None = None


class JobScale(Command, frozen=True, kw_only=True):
    """Change the count of a group, which makes a new version. Without a count, only an event is stored."""

    namespace: str
    job_id: str
    group: str
    count: int | None = None
    message: str = ""
    error: bool = False
    meta: dict[str, str] = {}
    evaluation: Evaluation | None = None
    next_launch_ns: int = 0


class EvalsUpsert(Command, frozen=True, kw_only=True):
    """Create or replace evaluations."""

    evaluations: tuple[Evaluation, ...]


class PlanApply(Command, frozen=True, kw_only=True):
    """The accepted part of a plan, with the evaluation's outcome if the whole plan was accepted."""

    eval_id: str
    namespace: str
    job_id: str
    job_version: int
    blocks: tuple[AllocBlock, ...] = ()
    allocs: tuple[Allocation, ...] = ()
    node_epochs: dict[str, int] = {}
    stops: tuple[AllocStop, ...] = ()
    in_place: tuple[InPlaceUpdate, ...] = ()
    marks: tuple[AllocMark, ...] = ()
    deployment: Deployment | None = None
    deployment_changes: tuple[DeploymentChange, ...] = ()
    evaluations: tuple[Evaluation, ...] = ()


class PlansApply(Command, frozen=True, kw_only=True):
    """Store several plans, or their accepted parts. Each is for another job, so they do not affect each other."""

    plans: tuple[PlanApply, ...]


def plan_apply(plan: Plan, *, time_ns: int, evaluations: tuple[Evaluation, ...] = ()) -> PlanApply:
    """The command that stores a plan, or its accepted part."""
    return PlanApply(
        time_ns=time_ns,
        eval_id=plan.eval_id,
        namespace=plan.namespace,
        job_id=plan.job_id,
        job_version=plan.job_version,
        blocks=plan.blocks,
        allocs=plan.allocs,
        node_epochs=plan.node_epochs,
        stops=plan.stops,
        in_place=plan.in_place,
        marks=plan.marks,
        deployment=plan.deployment,
        deployment_changes=plan.deployment_changes,
        evaluations=evaluations,
    )


class NodeRegister(Command, frozen=True, kw_only=True):
    """Create or refresh a node. Keeps the stored status (if known), eligibility and drain."""

    node: Node
    evaluations: tuple[Evaluation, ...] = ()


class NodeStatusUpdate(Command, frozen=True, kw_only=True):
    """Change the status of nodes, e.g. after missed heartbeats. `held`: those whose work is replaced later."""

    newer: ClassVar[dict[str, int]] = {"held": 2}

    node_ids: tuple[str, ...]
    status: NodeStatus
    description: str = ""
    event: NodeEvent | None = None
    evaluations: tuple[Evaluation, ...] = ()
    held: tuple[str, ...] = ()


class NodeEligibility(Command, frozen=True, kw_only=True):
    """Allow or forbid new work on a node."""

    node_id: str
    eligibility: Eligibility
    evaluations: tuple[Evaluation, ...] = ()


class NodesQuarantine(Command, frozen=True, kw_only=True):
    """The leader's marks on nodes: node id -> its quarantine; None ends it."""

    marks: dict[str, NodeQuarantine | None]
    evaluations: tuple[Evaluation, ...] = ()


class NodeDrain(Command, frozen=True, kw_only=True):
    """Begin, change or (None) end the drain of a node, by an operator. Its deadline counts from this entry on.

    `mark_eligible` matters only at the end; without it, the node stays ineligible. `staying`: allocations that the
    drain had marked to move, and that may stay now.
    """

    newer: ClassVar[dict[str, int]] = {"staying": 2}

    node_id: str
    drain: DrainStrategy | None = None
    mark_eligible: bool = False
    meta: dict[str, str] = {}
    evaluations: tuple[Evaluation, ...] = ()
    staying: tuple[str, ...] = ()


class DrainsComplete(Command, frozen=True, kw_only=True):
    """End drains that are done. `drains`: node id -> start of the drain; another drain of the node does not end.

    `evaluations`: for jobs that still have work on these nodes, which no longer waits for room.
    """

    drains: dict[str, int]
    evaluations: tuple[Evaluation, ...] = ()


class SchedulerConfigSet(Command, frozen=True, kw_only=True):
    """Replace the scheduler's settings. `check_index`: the modify index that must be current (0: never set)."""

    config: SchedulerConfig
    check_index: int | None = None


class ClientUpdate(Strict, frozen=True, kw_only=True):
    """A node's report about one of its allocations."""

    newer: ClassVar[dict[str, int]] = {"services": 2}

    alloc_id: str
    client_status: ClientStatus
    client_description: str = ""
    #: packed (see task_packing), as every server stores them. Empty: unchanged.
    task_states: bytes = b""
    health: AllocHealth | None = None
    #: the deployment for which health was judged; None: not said.
    deployment_id: str | None = None
    network_status: NetworkStatus | None = None
    #: all instances of its services; None: unchanged.
    services: tuple[ServiceInstance, ...] | None = None


class AllocClientUpdate(Command, frozen=True, kw_only=True):
    """A batch of reports from one node. Reports about unknown allocations are dropped."""

    node_id: str
    updates: tuple[ClientUpdate, ...]
    evaluations: tuple[Evaluation, ...] = ()


class AllocTransition(Command, frozen=True, kw_only=True):
    """Ask the scheduler to move or replace allocations."""

    transitions: dict[str, DesiredTransition]
    evaluations: tuple[Evaluation, ...] = ()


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


class JobStable(Command, frozen=True, kw_only=True):
    """Store whether a version of a job is known to be good."""

    namespace: str
    job_id: str
    version: int
    stable: bool


class JobTag(Command, frozen=True, kw_only=True):
    """Tag a version of a job, so that it is kept; `version` -1: remove the tag."""

    namespace: str
    job_id: str
    name: str
    version: int = -1
    description: str = ""


class Collect(Command, frozen=True, kw_only=True):
    """Garbage collection: delete what is listed. An id that no longer exists is not an error."""

    evals: tuple[str, ...] = ()
    allocs: tuple[str, ...] = ()
    jobs: tuple[tuple[str, str], ...] = ()
    nodes: tuple[str, ...] = ()
    deployments: tuple[str, ...] = ()


AnyCommand = (
    Noop
    | ClusterInit
    | MembersSet
    | ServerUpsert
    | ServersForget
    | FeatureLevelSet
    | AutopilotConfigSet
    | RestorePart
    | RestoreEnd
    | CalendarStep
    | LaunchesReplan
    | KeyEnrol
    | KeysRevoke
    | ServiceDelete
    | VariablePut
    | VariableDelete
    | VariableAcquire
    | VariableRelease
    | VariablesReseal
    | RootKeysPut
    | JobRegister
    | JobDeregister
    | PeriodicLaunch
    | JobDispatch
    | JobScale
    | EvalsUpsert
    | PlanApply
    | PlansApply
    | NodeRegister
    | NodeStatusUpdate
    | NodesRelease
    | NodeEligibility
    | NodesQuarantine
    | NodeDrain
    | DrainsComplete
    | SchedulerConfigSet
    | NamespaceUpsert
    | NamespaceDelete
    | NodePoolUpsert
    | NodePoolDelete
    | VolumesPut
    | VolumesForget
    | AllocClientUpdate
    | AllocTransition
    | DeploymentStatusUpdate
    | DeploymentPromote
    | DeploymentHealth
    | JobStable
    | JobTag
    | Collect
)


class Envelope(Strict, frozen=True, kw_only=True):
    """One log entry's data."""

    #: the first schema that can read it; not written if that is schema 1.
    schema: int = 1
    command: AnyCommand
