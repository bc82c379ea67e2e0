"""Commands about namespaces and node pools. Pure."""

from typing import ClassVar

from daemon.model.scheduler_config import SchedulerConfig
from daemon.model.scopes import Namespace, NodePool
from daemon.state.commands.base import Command


class NamespaceUpsert(Command, frozen=True, kw_only=True):
    """Create or change a namespace."""

    since: ClassVar[int] = 3

    namespace: Namespace


class NamespaceDelete(Command, frozen=True, kw_only=True):
    """Remove an empty namespace."""

    since: ClassVar[int] = 3

    name: str


class NodePoolUpsert(Command, frozen=True, kw_only=True):
    """Create or change a node pool."""

    since: ClassVar[int] = 3

    pool: NodePool


class NodePoolDelete(Command, frozen=True, kw_only=True):
    """Remove a node pool that nothing uses."""

    since: ClassVar[int] = 3

    name: str


class SchedulerConfigSet(Command, frozen=True, kw_only=True):
    """Replace the scheduler's settings. `check_index`: the modify index that must be current (0: never set)."""

    config: SchedulerConfig
    check_index: int | None = None
