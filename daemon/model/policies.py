"""Policies and rules of a job: update, restart, reschedule, constraints ... Durations are in ns. Pure.

The defaults of the structs are those of an empty block. `daemon.model.defaults` fills the blocks that depend on the
job's type.
"""

from typing import ClassVar

from daemon.model.base import NS_PER_S, Wire

SECOND = NS_PER_S
MINUTE = 60 * SECOND
HOUR = 60 * MINUTE

STOP_FIRST, START_FIRST = "stop-first", "start-first"


#: the properties of a node that constraints, affinities and spreads can name, besides `attr.*` and `meta.*`.
NODE_TARGETS = ("node.unique.id", "node.unique.name", "node.datacenter", "node.class", "node.pool")


class Constraint(Wire, frozen=True, kw_only=True):
    """Hard filter: `l_target OPERAND r_target`, e.g. `${attr.kernel.name}` = `linux`."""

    l_target: str = ""
    r_target: str = ""
    operand: str = "="

    def __str__(self) -> str:
        """The constraint as text: `${attr.kernel.name} = linux`."""
        return " ".join(part for part in (self.l_target, self.operand, self.r_target) if part)


class Affinity(Wire, frozen=True, kw_only=True):
    """Soft preference with a weight from -100 to 100, not 0."""

    l_target: str = ""
    r_target: str = ""
    operand: str = "="
    weight: int = 50


class SpreadTarget(Wire, frozen=True, kw_only=True):
    """Wanted share of one value of the attribute."""

    value: str
    percent: int = 0


class Spread(Wire, frozen=True, kw_only=True):
    """Spreads a group over the values of an attribute. Without targets, all values get the same share."""

    attribute: str
    weight: int = 50
    spread_target: tuple[SpreadTarget, ...] = ()


class UpdateStrategy(Wire, frozen=True, kw_only=True):
    """How a changed group is rolled out. `max_parallel` 0 means that there is no update block."""

    newer: ClassVar[dict[str, int]] = {"start_while_stopping": 7, "start_ahead": 7}

    stagger_ns: int = 30 * SECOND
    max_parallel: int = 1
    health_check: str = "checks"
    min_healthy_time_ns: int = 10 * SECOND
    healthy_deadline_ns: int = 5 * MINUTE
    progress_deadline_ns: int = 10 * MINUTE
    auto_revert: bool = False
    auto_promote: bool = False
    canary: int = 0
    #: not in Nomad.
    order: str = STOP_FIRST
    #: not in Nomad, for a group with `once`: its file sets a deadline to the default value.
    has_written_deadline: bool = False
    #: not in Nomad; see daemon/model/releases/start_order.py.
    prefer_start_first: bool = False
    start_while_stopping: bool = False
    start_ahead: bool = False
    #: not in Nomad: start-first is allowed although both allocations write the same data.
    share_data: bool = False
    #: not in Nomad: crashes and checks fail the deployment at once, and until so long after its success.
    probation_ns: int = 0
    #: not in Nomad: the job is not reverted automatically once a new image has started on the group's data.
    protect_data: bool = False


class MigrateStrategy(Wire, frozen=True, kw_only=True):
    """How a drain moves the allocations of one group (service jobs only)."""

    max_parallel: int = 1
    health_check: str = "checks"
    min_healthy_time_ns: int = 10 * SECOND
    healthy_deadline_ns: int = 5 * MINUTE
    #: not in Nomad.
    order: str = STOP_FIRST


class RestartPolicy(Wire, frozen=True, kw_only=True):
    """Restarts on the same node: `attempts` within `interval`. After that, `mode` decides: fail or delay."""

    attempts: int = 2
    interval_ns: int = 30 * MINUTE
    delay_ns: int = 15 * SECOND
    mode: str = "fail"
    render_templates: bool = False


class ReschedulePolicy(Wire, frozen=True, kw_only=True):
    """Replacement of failed allocations, usually on another node."""

    attempts: int = 0
    interval_ns: int = 0
    delay_ns: int = 30 * SECOND
    delay_function: str = "exponential"
    max_delay_ns: int = HOUR
    unlimited: bool = True


class DisconnectStrategy(Wire, frozen=True, kw_only=True):
    """What happens while the servers cannot reach a node. 0: off."""

    lost_after_ns: int = 0
    stop_on_client_after_ns: int | None = None
    replace: bool = True
    reconcile: str = "best_score"


class EphemeralDisk(Wire, frozen=True, kw_only=True):
    """Disk space of the allocation's directory. With `sticky`, a replacement on the same node gets the data; with
    `migrate`, also one on another node."""

    size_mb: int = 300
    sticky: bool = False
    migrate: bool = False

    @property
    def is_inherited(self) -> bool:
        """Whether a replacement gets its data, at least on the same node."""
        return self.sticky or self.migrate


class PeriodicConfig(Wire, frozen=True, kw_only=True):
    """Launches by a cron schedule.

    `missed` is not in Nomad. It says what happens to launches that were missed, e.g. while no server was running:
    `skip`, `once` (one launch for all of them), or `all`.
    """

    enabled: bool = True
    specs: tuple[str, ...] = ()
    prohibit_overlap: bool = False
    time_zone: str = "UTC"
    missed: str = "once"


class ParameterizedConfig(Wire, frozen=True, kw_only=True):
    """Launches by dispatch."""

    payload: str = "optional"
    meta_required: tuple[str, ...] = ()
    meta_optional: tuple[str, ...] = ()


class LogRotation(Wire, frozen=True, kw_only=True):
    """Limits of a task's log files.

    `rate_limit_bytes` and `quote` are not in Nomad. The first is in bytes per second, 0 = no limit. With `quote`, the
    event of a failed task includes the last lines of its standard error.
    """

    max_files: int = 10
    max_file_size_mb: int = 10
    disabled: bool = False
    rate_limit_bytes: int = 0
    quote: bool = True


class Lifecycle(Wire, frozen=True, kw_only=True):
    """When a task runs, relative to the main tasks."""

    hook: str
    sidecar: bool = False
    #: not in Nomad, for poststart: the checks of the group and of its main tasks must pass first.
    wait_for_checks: bool = False
