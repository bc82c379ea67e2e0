"""Commands about namespaces and node pools. Pure."""

from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.scopes import Namespace, NodePool
from daemon.state.commands.base import Command


class NamespaceUpsert(Command, frozen=True, kw_only=True):
    """Create or change a namespace."""

    namespace: Namespace


class NamespaceDelete(Command, frozen=True, kw_only=True):
    """Remove an empty namespace."""

    name: str


class NodePoolUpsert(Command, frozen=True, kw_only=True):
    """Create or change a node pool."""

    pool: NodePool


class NodePoolDelete(Command, frozen=True, kw_only=True):
    """Remove a node pool that nothing uses."""

    name: str


class SchedulerConfigSet(Command, frozen=True, kw_only=True):
    """Replace the scheduler's settings. `check_index`: the modify index that must be current (0: never set)."""

    config: SchedulerConfig
    check_index: int | None = None
