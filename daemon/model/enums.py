"""All enumerations. Their values are those on the wire. Pure."""

from enum import StrEnum


class JobType(StrEnum):
    """Which scheduler handles a job."""

    SERVICE = "service"
    BATCH = "batch"
    SYSTEM = "system"
    SYSBATCH = "sysbatch"


class JobStatus(StrEnum):
    """Derived from the job's evaluations and allocations, never set by a user."""

    PENDING = "pending"
    RUNNING = "running"
    DEAD = "dead"


class JobHealth(StrEnum):
    """Whether a job does what it is meant to do. docs/manual/cli.md explains the values."""

    HEALTHY = "healthy"
    DEPLOYING = "deploying"
    REVERTED = "reverted"
    DEGRADED = "degraded"
    RESTARTING = "restarting"
    UNHEALTHY = "unhealthy"
    PENDING = "pending"
    BLOCKED = "blocked"
    FAILED = "failed"
    ACTIVE = "active"
    IDLE = "idle"
    COMPLETE = "complete"
    STOPPED = "stopped"


class JobPhase(StrEnum):
    """What is being done to a job, however many of its instances are available."""

    STEADY = "steady"
    DEPLOYING = "deploying"
    DEPLOYMENT_FAILED = "deployment-failed"
    REVERTED = "reverted"
    FINISHED = "finished"
    STOPPED = "stopped"


class NodeStatus(StrEnum):
    """State of a node as the servers see it."""

    INITIALIZING = "initializing"
    READY = "ready"
    DOWN = "down"
    DISCONNECTED = "disconnected"


class Eligibility(StrEnum):
    """Whether new work may be placed on a node."""

    ELIGIBLE = "eligible"
    INELIGIBLE = "ineligible"


class EvalStatus(StrEnum):
    """State of an evaluation; complete, failed and canceled are final."""

    PENDING = "pending"
    BLOCKED = "blocked"
    COMPLETE = "complete"
    FAILED = "failed"
    CANCELED = "canceled"


class Trigger(StrEnum):
    """Why an evaluation was made."""

    JOB_REGISTER = "job-register"
    JOB_DEREGISTER = "job-deregister"
    PERIODIC_JOB = "periodic-job"
    NODE_DRAIN = "node-drain"
    NODE_UPDATE = "node-update"
    ALLOC_STOP = "alloc-stop"
    SCHEDULED = "scheduled"
    ROLLING_UPDATE = "rolling-update"
    DEPLOYMENT_WATCHER = "deployment-watcher"
    FAILED_FOLLOW_UP = "failed-follow-up"
    MAX_PLAN_ATTEMPTS = "max-plan-attempts"
    ALLOC_FAILURE = "alloc-failure"
    QUEUED_ALLOCS = "queued-allocs"
    PREEMPTION = "preemption"
    JOB_SCALING = "job-scaling"
    MAX_DISCONNECT_TIMEOUT = "max-disconnect-timeout"
    RECONNECT = "reconnect"
    ALLOC_RESCHEDULE = "alloc-reschedule"


class DesiredStatus(StrEnum):
    """What the servers want an allocation to do."""

    RUN = "run"
    STOP = "stop"
    EVICT = "evict"


class ClientStatus(StrEnum):
    """State of an allocation as its node reports it. `unknown` is not final."""

    PENDING = "pending"
    RUNNING = "running"
    COMPLETE = "complete"
    FAILED = "failed"
    LOST = "lost"
    UNKNOWN = "unknown"


class TaskStateName(StrEnum):
    """State of a task on its node."""

    PENDING = "pending"
    RUNNING = "running"
    DEAD = "dead"


class DeploymentStatus(StrEnum):
    """State of a deployment; successful, failed and cancelled are final."""

    RUNNING = "running"
    PAUSED = "paused"
    #: it has succeeded in this region, and waits for the others of a multiregion job.
    BLOCKED = "blocked"
    SUCCESSFUL = "successful"
    FAILED = "failed"
    CANCELLED = "cancelled"


class NodeEventKind(StrEnum):
    """The events of a node on which a decision depends."""

    ELIGIBILITY = "eligibility"
    LOSS = "loss"


CLIENT_TERMINAL = frozenset({ClientStatus.COMPLETE, ClientStatus.FAILED, ClientStatus.LOST})
SERVER_TERMINAL = frozenset({DesiredStatus.STOP, DesiredStatus.EVICT})
EVAL_TERMINAL = frozenset({EvalStatus.COMPLETE, EvalStatus.FAILED, EvalStatus.CANCELED})
