"""Views of namespaces and node pools. Pure."""

from collections.abc import Sequence

from daemon.cli.terminal.text import Report, pairs, section, table
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig

_OF_CLUSTER = "as in the cluster"


def listed(rows: Sequence[Namespace | NodePool], noun: str) -> Report:
    """The table of namespaces or node pools."""
    cells = [(row.name, row.description) for row in rows]
    return table(("Name", "Description"), cells) if rows else [f"No {noun} that you may read"]


def namespace(space: Namespace) -> Report:
    """One namespace with its limits."""
    may, pools = space.capabilities or Capabilities(), space.node_pool_configuration or PoolLimits()
    items = [
        ("Name", space.name),
        ("Description", space.description),
        ("Quota", space.quota),
        ("Restricted", str(space.restricted).lower()),
        *([("Route Hosts", ", ".join(space.route_hosts))] if space.route_hosts else []),
        *(_exceptions(space) if space.restricted else []),
        ("Max Priority", str(space.priority_limit or "")),
        ("Enabled Drivers", ", ".join(may.enabled_task_drivers) or "*"),
        ("Disabled Drivers", ", ".join(may.disabled_task_drivers)),
        ("Enabled Network Modes", ", ".join(may.enabled_network_modes) or "*"),
        ("Disabled Network Modes", ", ".join(may.disabled_network_modes)),
        ("Default Node Pool", space.default_pool),
        ("Allowed Node Pools", "*" if pools.allowed is None else ", ".join(pools.allowed)),
        ("Denied Node Pools", ", ".join(pools.denied)),
    ]
    return pairs(items) + section("Metadata", pairs(sorted(space.meta.items())))


def _exceptions(space: Namespace) -> list[tuple[str, str]]:
    return [
        ("Allowed Devices", ", ".join(space.allowed_devices)),
        ("Allowed Plugin Drivers", ", ".join(space.allowed_plugin_drivers)),
    ]


def node_pool(pool: NodePool) -> Report:
    """One node pool with its settings."""
    own = pool.scheduler_configuration or PoolSchedulerConfig()
    memory = own.memory_oversubscription_enabled
    items = [
        ("Name", pool.name),
        ("Description", pool.description),
        ("Requires Join Key", str(pool.require_join_key).lower()),
        ("Scheduler Algorithm", own.scheduler_algorithm or _OF_CLUSTER),
        ("Memory Oversubscription", _OF_CLUSTER if memory is None else str(memory).lower()),
    ]
    return pairs(items) + section("Metadata", pairs(sorted(pool.meta.items())))
