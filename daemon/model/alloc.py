"""Allocation: one placed task group. And AllocBlock: the columns in which bulk placements are stored. Pure.

Theory: when the scheduler places n new allocations of one group, they are stored as one `AllocBlock`: common values
once, and columns for what differs. `AllocBlock.row(i)` creates the i-th allocation when code reads it, or when it first
changes on its own. An allocation refers to (job id, version) and never contains the job.
"""

from collections.abc import Sequence
from operator import itemgetter
from typing import Any, ClassVar, Protocol
lazy from array import array

from daemon.model.base import Wire
from daemon.model.enums import CLIENT_TERMINAL, SERVER_TERMINAL, ClientStatus, DesiredStatus
from daemon.model.monitoring.condition import Cause, Condition, Crash
from daemon.model.resources import AllocatedPort, AllocatedResources, AllocatedShared
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.stops import StopReason, StopRecord
from daemon.model.tasks import TaskState
lazy from daemon.model.older.texts import stop_reason_of


class DesiredTransition(Wire, frozen=True, kw_only=True):
    """What the servers ask the scheduler to do with this allocation."""

    newer: ClassVar[dict[str, int]] = {"stops_now": 7}

    migrate: bool = False
    reschedule: bool = False
    force_reschedule: bool = False
    no_shutdown_delay: bool = False
    migrate_disable_placement: bool = False
    #: `alloc stop` has asked for the migration, and not a drain.
    by_user: bool = False
    #: a rebalance asks for a replacement on this node. If that is impossible, the allocation stays.
    to_node: str = ""
    #: that of `job restart`, whose request may wait for room, and must then still fit the budget. 0: it is an order.
    batch_size: int = 0
    #: it stops although no replacement can be placed yet: its machine shuts down, or a restore waits for it.
    stops_now: bool = False

    @property
    def is_cut_off(self) -> bool:
        """For batch work: whether the shutdown of its machine ends it."""
        return self.migrate and self.reschedule and not self.by_user

    @property
    def is_order(self) -> bool:
        """True after `alloc stop`, which does not ask the disruption budget."""
        return self.by_user and not self.batch_size


STOP_NOW = DesiredTransition(migrate=True, stops_now=True)


class AllocHealth(Wire, frozen=True, kw_only=True):
    """Health as the node judges it. `healthy` None: not decided yet."""

    healthy: bool | None = None
    timestamp_ns: int = 0
    canary: bool = False
    modify_index: int = 0


class RescheduleEvent(Wire, frozen=True, kw_only=True):
    """One replacement of a failed allocation."""

    reschedule_time_ns: int
    prev_alloc_id: str
    prev_node_id: str
    delay_ns: int


class RescheduleTracker(Wire, frozen=True, kw_only=True):
    """History of replacements. `last_reschedule` is `ok` or `no placement`."""

    events: tuple[RescheduleEvent, ...] = ()
    last_reschedule: str = ""
    #: how many predecessors in a row have ended for lack of disk space.
    disk_failures: int = 0


class NetworkStatus(Wire, frozen=True, kw_only=True):
    """Address of the allocation's own network, if it has one."""

    interface_name: str = ""
    address: str = ""
    address_ipv6: str = ""


class Allocation(Wire, frozen=True, kw_only=True):
    """One placed task group on one node."""

    id: str
    name: str
    namespace: str = "default"
    job_id: str
    job_version: int = 0
    #: job_modify_index of the spec it was created from. An equal index means that there is nothing to update.
    job_spec_index: int = 0
    task_group: str
    node_id: str
    node_name: str = ""
    eval_id: str = ""
    deployment_id: str = ""
    allocated_resources: AllocatedResources = AllocatedResources()
    desired_status: DesiredStatus = DesiredStatus.RUN
    desired_description: str = ""
    desired_transition: DesiredTransition = DesiredTransition()
    client_status: ClientStatus = ClientStatus.PENDING
    client_description: str = ""
    task_states: dict[str, TaskState] = {}
    #: None: its node has not stated one. `daemon.health.conditions.condition_of` has one for every allocation.
    condition: Condition | None = None
    #: why the servers have stopped it, and the allocation that it replaces if planned work has stopped that.
    stop: StopRecord | None = None
    predecessor_stop: StopRecord | None = None
    #: it has routes, and no ingress node has had a response from it yet.
    awaits_probe: bool = False
    deployment_status: AllocHealth | None = None
    reschedule_tracker: RescheduleTracker | None = None
    previous_allocation: str = ""
    next_allocation: str = ""
    #: with start-first, the allocation that keeps running until this one is healthy.
    overlaps: str = ""
    followup_eval_id: str = ""
    #: when the servers lost contact with it: it became unknown, or lost with its node. 0: never, or this has been
    #: resolved.
    away_since_ns: int = 0
    #: it was stopped under a quota, and counts in it until it has ended on its node.
    holds_quota: bool = False
    preempted_allocations: tuple[str, ...] = ()
    preempted_by_allocation: str = ""
    network_status: NetworkStatus | None = None
    metrics: AllocMetric | None = None
    create_index: int = 0
    modify_index: int = 0
    alloc_modify_index: int = 0
    create_time_ns: int = 0
    modify_time_ns: int = 0
    #: only in lists that a server sends; it is never stored.
    job_type: str = ""
    #: its one of the group's `inputs`; only in what a server sends to its node.
    input: str = ""

    @property
    def server_terminal(self) -> bool:
        """True when the servers want the allocation to stop."""
        return self.desired_status in SERVER_TERMINAL

    @property
    def client_terminal(self) -> bool:
        """True when the node reports that it has ended, or when it is lost."""
        return self.client_status in CLIENT_TERMINAL

    @property
    def terminal(self) -> bool:
        """True when it has ended, or shall end, according to the servers or to the node."""
        return self.desired_status in SERVER_TERMINAL or self.client_status in CLIENT_TERMINAL

    @property
    def is_healthy(self) -> bool:
        """True when it runs, and was judged healthy."""
        health = self.deployment_status
        return self.client_status == ClientStatus.RUNNING and health is not None and health.healthy is True

    @property
    def is_unhealthy(self) -> bool:
        """True when it has failed, or was judged unhealthy."""
        health = self.deployment_status
        return self.client_status == ClientStatus.FAILED or (health is not None and health.healthy is False)

    @property
    def is_canary(self) -> bool:
        """True until its promotion."""
        return self.deployment_status is not None and self.deployment_status.canary

    @property
    def is_leaving(self) -> bool:
        """True when a drain, a user or a rebalance has asked for its replacement."""
        return self.desired_transition.migrate or bool(self.desired_transition.to_node)

    @property
    def counts_in_quota(self) -> bool:
        """True while the quota of its namespace includes it."""
        return not self.client_terminal and (self.holds_quota or not self.server_terminal)

    @property
    def is_lost_without_replacement(self) -> bool:
        """True when it was lost with its node, and no allocation has been placed as its replacement."""
        return self.client_status == ClientStatus.LOST and not self.next_allocation

    @property
    def crash(self) -> Crash | None:
        """The latest one that its node has reported."""
        return self.condition.crash if self.condition is not None else None

    @property
    def stop_reason(self) -> StopReason | None:
        """Why the servers have stopped it."""
        return self.stop.reason if self.stop is not None else stop_reason_of(self.desired_description)

    @property
    def imposed_ending(self) -> str:
        """Why its node has ended tasks that were working, so that their exit codes mean nothing; "": it has not."""
        condition = self.condition
        is_imposed = condition is not None and condition.cause in (
            Cause.TIME_LIMIT,
            Cause.SHUTDOWN,
            Cause.DISK,
        )
        return self.client_description if is_imposed else ""

    @property
    def awaits_volume(self) -> bool:
        """True when it was stopped for a volume operation, and has no replacement yet."""
        return self.stop_reason is StopReason.VOLUME and not self.next_allocation

    @property
    def awaits_replacement(self) -> bool:
        """True when it had to leave its node, and nothing has been placed as its successor."""
        is_forced = self.desired_transition.migrate or bool(self.preempted_by_allocation)
        return (
            self.is_lost_without_replacement
            or self.awaits_volume
            or (is_forced and self.server_terminal and not self.next_allocation)
        )

    @property
    def began(self) -> bool:
        """True when at least one of its tasks has ever started."""
        return any(state.started_at_ns for state in self.task_states.values())

    @property
    def all_run(self) -> bool:
        """True when it is running and none of its tasks waits for a restart."""
        waits = any(state.waits_for_restart for state in self.task_states.values())
        return self.client_status == ClientStatus.RUNNING and not waits

    @property
    def index(self) -> int:
        """The number in its name: `job.group[3]` is 3."""
        return int(self.name[self.name.rindex("[") + 1 : -1])


class AllocOutline(Protocol):
    """What is known of an allocation without creating it. Every `Allocation` is one.

    The outlines of a block are copies of its first row. They lack what differs by row (name, index, node name, ports),
    and most of what a node reports (task states, description, network status, index and time of the last change).
    """

    @property
    def id(self) -> str: ...
    @property
    def namespace(self) -> str: ...
    @property
    def job_id(self) -> str: ...
    @property
    def job_version(self) -> int: ...
    @property
    def job_spec_index(self) -> int: ...
    @property
    def task_group(self) -> str: ...
    @property
    def node_id(self) -> str: ...
    @property
    def deployment_id(self) -> str: ...
    @property
    def desired_status(self) -> DesiredStatus: ...
    @property
    def desired_transition(self) -> DesiredTransition: ...
    @property
    def client_status(self) -> ClientStatus: ...
    @property
    def condition(self) -> Condition | None: ...
    @property
    def deployment_status(self) -> AllocHealth | None: ...
    @property
    def stop(self) -> StopRecord | None: ...
    @property
    def predecessor_stop(self) -> StopRecord | None: ...
    @property
    def awaits_probe(self) -> bool: ...
    @property
    def previous_allocation(self) -> str: ...
    @property
    def next_allocation(self) -> str: ...
    @property
    def overlaps(self) -> str: ...
    @property
    def followup_eval_id(self) -> str: ...
    @property
    def preempted_by_allocation(self) -> str: ...
    @property
    def create_index(self) -> int: ...
    @property
    def create_time_ns(self) -> int: ...
    @property
    def server_terminal(self) -> bool: ...
    @property
    def client_terminal(self) -> bool: ...
    @property
    def terminal(self) -> bool: ...
    @property
    def is_healthy(self) -> bool: ...
    @property
    def is_unhealthy(self) -> bool: ...
    @property
    def is_canary(self) -> bool: ...
    @property
    def is_leaving(self) -> bool: ...
    @property
    def stop_reason(self) -> StopReason | None: ...
    @property
    def awaits_volume(self) -> bool: ...
    @property
    def awaits_replacement(self) -> bool: ...


class PortColumn(Wire, frozen=True, kw_only=True):
    """One dynamic or static port label for all rows of a block. `values`: uint16 each, little endian.

    `to` -1: the port has the same number inside as outside.
    """

    label: str
    to: int
    values: bytes
    #: host address for each node of `AllocBlock.nodes`, or one address for all nodes.
    host_ips: tuple[str, ...] = ()
    static: bool = False
    ignore_collision: bool = False

    def port(self, row: int, node: int) -> AllocatedPort:
        """The port of one row. `node` is the position of the row's node in `AllocBlock.nodes`."""
        value = int.from_bytes(self.values[2 * row : 2 * row + 2], "little")
        return AllocatedPort(
            label=self.label,
            value=value,
            to=value if self.to < 0 else self.to,
            host_ip=self.host_ips[node if len(self.host_ips) > 1 else 0] if self.host_ips else "",
            static=self.static,
            ignore_collision=self.ignore_collision,
        )


class AllocBlock(Wire, frozen=True, kw_only=True):
    """`count` new placements of one group: common values once, and columns (little endian) for the rest."""

    namespace: str
    job_id: str
    job_version: int
    job_spec_index: int
    task_group: str
    eval_id: str
    deployment_id: str = ""
    count: int
    #: 16 bytes of UUID for each row.
    ids: bytes
    #: the distinct nodes; `node_rows` has for each row the position in them (uint32).
    nodes: tuple[str, ...]
    node_names: tuple[str, ...]
    node_epochs: tuple[int, ...]
    node_rows: bytes
    #: for each row, the number in the allocation's name (uint32).
    indexes: bytes
    ports: tuple[PortColumn, ...] = ()
    #: resources without ports, the same for all rows.
    allocated_resources: AllocatedResources
    metrics: AllocMetric | None = None
    canary: bool = False
    awaits_probe: bool = False
    create_index: int = 0
    create_time_ns: int = 0

    def alloc_id(self, row: int) -> str:
        """UUID of one row as text."""
        text = self.ids[16 * row : 16 * row + 16].hex()
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"

    def resources_of(self, row: int) -> AllocatedResources:
        """The resources of the allocation in that row, including its ports."""
        shared = self.allocated_resources
        if not self.ports:
            return shared
        node = _u32(self.node_rows, row)
        ports = tuple(column.port(row, node) for column in self.ports)
        return AllocatedResources(
            tasks=shared.tasks,
            shared=AllocatedShared(disk_mb=shared.shared.disk_mb, ports=ports),
            usage=shared.usage,
        )

    def row(self, row: int) -> Allocation:
        """Create the allocation of one row, as it was placed."""
        node = _u32(self.node_rows, row)
        return self.row_on(row, self.nodes[node], self.node_names[node])

    def row_on(self, row: int, node_id: str, node_name: str) -> Allocation:
        """The same as `row`, for a block whose node ids and names are stored elsewhere."""
        return Allocation(
            id=self.alloc_id(row),
            name=f"{self.job_id}.{self.task_group}[{_u32(self.indexes, row)}]",
            namespace=self.namespace,
            job_id=self.job_id,
            job_version=self.job_version,
            job_spec_index=self.job_spec_index,
            task_group=self.task_group,
            node_id=node_id,
            node_name=node_name,
            eval_id=self.eval_id,
            deployment_id=self.deployment_id,
            allocated_resources=self.resources_of(row),
            deployment_status=AllocHealth(canary=True) if self.canary else None,
            awaits_probe=self.awaits_probe,
            metrics=self.metrics,
            create_index=self.create_index,
            modify_index=self.create_index,
            alloc_modify_index=self.create_index,
            create_time_ns=self.create_time_ns,
            modify_time_ns=self.create_time_ns,
        )


def _u32(column: bytes, row: int) -> int:
    return int.from_bytes(column[4 * row : 4 * row + 4], "little")


def picked(table: Any, keys: Sequence[Any]) -> tuple[Any, ...]:
    """The values of a list or dict for these keys, without a loop in Python."""
    return itemgetter(*keys)(table) if len(keys) > 1 else tuple(table[key] for key in keys)


def u32_column(values: list[int]) -> bytes:
    """Pack numbers as a uint32 column."""
    packed = array("I", values)
    return packed.tobytes()
