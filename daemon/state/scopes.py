"""Reads namespaces and node pools, including those that always exist. Pure."""

from __future__ import annotations

from daemon.model.budget import QuotaView
from daemon.model.scheduler_config import SchedulerConfig
from daemon.model.scopes import BUILT_IN_POOLS, DEFAULT, Namespace, NodePool
from daemon.state.quotas import quota_view
from daemon.state.tables import Tables


class Scopes:
    """A view of the tables; cheap to make."""

    __slots__ = ("_tables",)

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def config_for(self, pool: str) -> SchedulerConfig:
        """The scheduler's settings for jobs of that pool."""
        own = self._tables.node_pools.get(pool)
        config = self._tables.scheduler_config
        return own.scheduler_configuration.over(config) if own and own.scheduler_configuration else config

    def namespace(self, name: str) -> Namespace | None:
        """One namespace; `default` always exists."""
        return self._tables.namespaces.get(name) or (Namespace(name=name) if name == DEFAULT else None)

    def quota_of(self, namespace: str) -> QuotaView | None:
        """The limits and the usage of a namespace's quota; None when nothing limits the namespace."""
        return quota_view(self._tables, namespace)

    def namespaces(self) -> list[str]:
        """Names of all namespaces, sorted."""
        return sorted({DEFAULT, *(space.name for space in self._tables.namespaces.values())})

    def node_pool(self, name: str) -> NodePool | None:
        """One pool; `default` and `all` always exist."""
        return self._tables.node_pools.get(name) or (NodePool(name=name) if name in BUILT_IN_POOLS else None)

    def node_pools(self) -> list[str]:
        """Names of all pools, sorted."""
        return sorted({*BUILT_IN_POOLS, *(pool.name for pool in self._tables.node_pools.values())})
