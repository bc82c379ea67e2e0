"""Reads namespaces and node pools, including those that always exist. Pure."""

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.node import Node, removal_message
from daemon.model.scheduling.budget import QuotaView
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.model.scopes import BUILT_IN_POOLS, DEFAULT, Namespace, NodePool
from daemon.model.security.key import EnrolledKey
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

    def forbidden_pools(self, namespace: str) -> tuple[str, ...]:
        """The node pools that a namespace may not use."""
        space = self._tables.namespaces.get(namespace)
        if space is None or space.node_pool_configuration is None:
            return ()
        return tuple(pool for pool in self.node_pools() if not space.may_use(pool))

    def namespaces(self) -> list[str]:
        """Names of all namespaces, sorted."""
        return sorted({DEFAULT, *(space.name for space in self._tables.namespaces.values())})

    def node_pool(self, name: str) -> NodePool | None:
        """One pool; `default` and `all` always exist."""
        return self._tables.node_pools.get(name) or (NodePool(name=name) if name in BUILT_IN_POOLS else None)

    def node_pools(self) -> list[str]:
        """Names of all pools, sorted."""
        return sorted({*BUILT_IN_POOLS, *(pool.name for pool in self._tables.node_pools.values())})

    def with_pool(self, job: Job) -> Job:
        """The job with its namespace's default pool, if it names none."""
        space = None if job.node_pool else self.namespace(job.namespace or DEFAULT)
        return job if space is None else replace(job, node_pool=space.default_pool)

    def node_refusal(self, node_id: str, pool: str) -> str:
        """Why a node may not be in a pool; "" when it may. Only a node inside a server's agent has no key."""
        if why := self.removal_refusal(node_id):
            return why
        key = self._tables.keys.of_node(node_id)
        return self.key_refusal(key, pool) if key is not None else ""

    def removal_refusal(self, node_id: str) -> str:
        """What to tell a node that `cluster remove` has locked out; "" for any other."""
        if self._tables.removed_nodes.get(node_id) is None:
            return ""
        return removal_message(node_id)

    def key_refusal(self, key: EnrolledKey, pool: str) -> str:
        """Like `node_refusal`, for the node with this key."""
        if key.node_pool == pool:
            return ""
        if key.node_pool:
            return (
                f"node {key.node_id} has the join key of node pool {key.node_pool!r}, and may not be in {pool!r}; "
                "change its node_pool, or its key_file"
            )
        found = self._tables.node_pools.get(pool)
        if found is None or not found.require_join_key:
            return ""
        return (
            f"node pool {pool!r} requires its own join key, which node {key.node_id} has not proved; restart the node "
            f"with the key_file of `encamp operator keygen -from cluster.key -node-pool {pool}`"
        )

    def without_key(self, pool: str) -> list[Node]:
        """The nodes in a pool that have not proved its join key."""
        keys = (
            (node, self._tables.keys.of_node(node.id))
            for node in self._tables.nodes.values()
            if node.node_pool == pool
        )
        return sorted((node for node, key in keys if key and key.node_pool != pool), key=lambda node: node.id)
