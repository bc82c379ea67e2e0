"""Namespaces of jobs and pools of nodes: how a cluster is divided. Pure.

Theory: the namespace `default` and the pools `default` and `all` (every node) always exist. They are stored only after
an operator has changed them. A pool may have its own scheduler settings; for the others, those of the cluster apply.
"""

from __future__ import annotations

from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.scheduler_config import SchedulerConfig

DEFAULT = "default"
#: the pool that includes every node, in addition to the node's own pool.
ALL = "all"
BUILT_IN_POOLS = (ALL, DEFAULT)


class Namespace(Wire, frozen=True, kw_only=True):
    """A namespace: job ids are unique within it."""

    newer: ClassVar[dict[str, int]] = {"quota": 3}

    name: str
    description: str = ""
    #: name of the quota that limits its allocations; "": none.
    quota: str = ""
    meta: dict[str, str] = {}
    create_index: int = 0
    modify_index: int = 0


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


class NodePool(Wire, frozen=True, kw_only=True):
    """A set of nodes that jobs select by name."""

    name: str
    description: str = ""
    meta: dict[str, str] = {}
    scheduler_configuration: PoolSchedulerConfig | None = None
    create_index: int = 0
    modify_index: int = 0
