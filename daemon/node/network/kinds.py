"""All networks that a node has for its allocations: its own bridge, and those of CNI plugins."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.node.config import NodeConfig
from daemon.node.env.interpolate import Interpolator
from daemon.node.network.cni import CniNetworks, arguments
from daemon.node.network.networks import AllocNetwork, Networks
from daemon.node.network.plan import Bridge
from daemon.node.network.programs import NetworkProblem


class AllNetworks:
    """Owned by the node's machine. Each method does the same as that of the two kinds."""

    def __init__(self, config: NodeConfig) -> None:
        state, everywhere = config.state_path, not config.host_networks
        self._bridge = Networks(config.bridge, state / "networks", everywhere=everywhere)
        self._cni = CniNetworks(
            state / "cni-networks",
            config_dir=Path(config.cni_config_dir),
            path=config.cni_path,
            everywhere=everywhere,
        )

    def open(self) -> None:
        """Find out what this machine can do. Raises: OSError."""
        self._bridge.open()
        self._cni.open()

    def offer(self, node: Node) -> Node:
        """The node's record, with all networks."""
        return self._cni.offer(self._bridge.offer(node))

    def attach(
        self, alloc: Allocation, job: Job, group: TaskGroup, texts: Callable[[], Interpolator]
    ) -> AllocNetwork:
        """Make the network of an allocation. Raises: NetworkProblem, OSError."""
        ports = alloc.allocated_resources.shared.ports
        kind, _, name = group.networks[0].mode.partition("/")
        if kind == "cni":
            network = self._cni.attach(alloc.id, ports, name, arguments(job, group, texts()))
        else:
            network = self._bridge.attach(alloc.id, ports)
        modes = [each.address_mode for each in group.services]
        modes += [check.address_mode for each in group.services for check in each.checks]
        if "alloc_ipv6" in modes and not network.address_ipv6:
            advice = (
                "give its plugins a range" if kind == "cni" else "set bridge_network_subnet_ipv6 on the node"
            )
            raise NetworkProblem(f'it has no IPv6 address, which address_mode = "alloc_ipv6" needs; {advice}')
        return network

    @property
    def bridge(self) -> Bridge | None:
        """The node's bridge; None when it cannot have one."""
        return None if self._bridge.problem else self._bridge.bridge

    def lead_dns_to(self, port: int) -> None:
        """Let allocations on the bridge ask the name server at this port of the bridge's address."""
        self._bridge.dns_port = port

    def detach(self, alloc_id: str) -> None:
        """Remove the network of an allocation. Raises: NetworkProblem, OSError."""
        self._bridge.detach(alloc_id)
        self._cni.detach(alloc_id)

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Remove the networks of all other allocations."""
        self._bridge.keep_only(alloc_ids)
        self._cni.keep_only(alloc_ids)

    async def watch(self) -> None:
        """Repair the bridge for ever."""
        await self._bridge.watch()

    def close(self) -> None:
        """Let another agent have the bridge. Idempotent."""
        self._bridge.close()
