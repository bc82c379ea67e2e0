"""Namespaces of jobs and pools of nodes: how a cluster is divided. Pure.

Theory: the namespace `default` and the pools `default` and `all` (every node) always exist. They are stored only after
an operator has changed them. A pool may have its own scheduler settings; for the others, those of the cluster apply.
"""

import re

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.patterns import matches
from daemon.model.scheduling.quota import DEVICE, device_dimensions
from daemon.model.scheduling.scheduler_config import SchedulerConfig

DEFAULT = "default"
#: the pool that includes every node, in addition to the node's own pool.
ALL = "all"
BUILT_IN_POOLS = (ALL, DEFAULT)
#: the default priority of jobs, and so the highest one that evicts no job which has not lowered its own.
RESTRICTED_PRIORITY_MAX = 50
#: in the audit log, the beginning of the error for work that its namespace does not allow.
NAMESPACE_LIMIT = "namespace_limit"
POOL_NAME = re.compile(r"[A-Za-z0-9_-]{1,128}")


class Capabilities(Wire, frozen=True, kw_only=True):
    """What the jobs of a namespace may use. An empty `enabled` list enables everything; `disabled` wins."""

    enabled_task_drivers: tuple[str, ...] = ()
    disabled_task_drivers: tuple[str, ...] = ()
    enabled_network_modes: tuple[str, ...] = ()
    disabled_network_modes: tuple[str, ...] = ()


class PoolLimits(Wire, frozen=True, kw_only=True):
    """The node pools of a namespace. In the lists, `*` matches any text."""

    #: for jobs that name none; it is always allowed. "": the pool `default`.
    default: str = ""
    #: None: all that are not denied.
    allowed: tuple[str, ...] | None = None
    denied: tuple[str, ...] = ()


class Namespace(Wire, frozen=True, kw_only=True):
    """A namespace: job ids are unique within it."""

    name: str
    description: str = ""
    #: name of the quota that limits its allocations; "": none.
    quota: str = ""
    meta: dict[str, str] = {}
    capabilities: Capabilities | None = None
    node_pool_configuration: PoolLimits | None = None
    #: its jobs may use only what cannot reach the host.
    restricted: bool = False
    #: the highest priority of its jobs; 0: RESTRICTED_PRIORITY_MAX if it is restricted, and otherwise any.
    max_priority: int = 0
    #: patterns of the host names of its routes; (): none if it is restricted, and otherwise any.
    route_hosts: tuple[str, ...] = ()
    #: what its jobs may use although it is restricted: devices, named as in a `device` block, and drivers of others.
    allowed_devices: tuple[str, ...] = ()
    allowed_plugin_drivers: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    @property
    def default_pool(self) -> str:
        """The node pool of jobs that name none."""
        return (self.node_pool_configuration and self.node_pool_configuration.default) or DEFAULT

    @property
    def priority_limit(self) -> int:
        """The highest priority that its jobs may have; 0: any."""
        return self.max_priority or (RESTRICTED_PRIORITY_MAX if self.restricted else 0)

    def may_route(self, host: str) -> bool:
        return (
            any(matches(each, host) for each in self.route_hosts) if self.route_hosts else not self.restricted
        )

    def allows_device(self, name: str) -> bool:
        """Whether every device that a request of this name could get is among `allowed_devices`."""
        covering = device_dimensions(name)
        return any(DEVICE + allowed in covering for allowed in self.allowed_devices)

    def may_use(self, pool: str) -> bool:
        """Whether its jobs and volumes may ask for the node pool."""
        limits = self.node_pool_configuration
        if limits is None or pool == self.default_pool:
            return True
        if pool == ALL:
            # it has the nodes of the forbidden pools too, so a pattern such as `a*` must not allow it
            return not limits.denied if limits.allowed is None else bool({ALL, "*"} & set(limits.allowed))
        if limits.allowed is not None:
            return any(matches(pattern, pool) for pattern in limits.allowed)
        return not any(matches(pattern, pool) for pattern in limits.denied)


class PoolSchedulerConfig(Wire, frozen=True, kw_only=True):
    """The scheduler settings of a pool. "" and None: use the cluster's setting."""

    scheduler_algorithm: str = ""
    memory_oversubscription_enabled: bool | None = None

    def over(self, config: SchedulerConfig) -> SchedulerConfig:
        """The cluster's settings, with the pool's own settings applied."""
        memory = self.memory_oversubscription_enabled
        return replace(
            config,
            scheduler_algorithm=self.scheduler_algorithm or config.scheduler_algorithm,
            memory_oversubscription_enabled=config.memory_oversubscription_enabled
            if memory is None
            else memory,
        )


class DeletedNamespace(Wire, frozen=True, kw_only=True):
    """When a namespace was deleted. The history that nodes have under its name up to then is hidden."""

    name: str
    day_ns: int


class NodePool(Wire, frozen=True, kw_only=True):
    """A set of nodes that jobs select by name."""

    name: str
    description: str = ""
    meta: dict[str, str] = {}
    scheduler_configuration: PoolSchedulerConfig | None = None
    #: only nodes that have enrolled with the join key of this pool may be in it.
    require_join_key: bool = False
    create_index: int = 0
    modify_index: int = 0
