"""All networks that a node has for its allocations: its own bridge, and those of CNI plugins."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from daemon.aio.batches import Batches
from daemon.aio.scope import Scope
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.addresses import is_loopback, is_public
from daemon.model.networking.mapped_ports import mapped_ports
from daemon.model.node import ENGINE_BLOCKED, PRIVATE_PORTS, Node
from daemon.model.resources import PRIVATE_MODE, AllocatedPort, Network
from daemon.node.config import NodeConfig
from daemon.node.env.interpolate import Interpolator
from daemon.node.network.cni import CniNetworks, arguments
from daemon.node.network.conflicts import PortConflicts
from daemon.node.network.engine_networks import EngineNetworks, PortsInUse
from daemon.node.network.listeners import require_addresses
from daemon.node.network.networks import AllocNetwork, Networks
from daemon.node.network.plan import Bridge, Mapping, Membership, TaskSettings, mappings
from daemon.node.network.private_ports import PrivatePorts
from daemon.node.network.programs import NetworkProblem

#: the first allocation of a batch waits for the last one, some 5 ms for each.
_BATCH_MAX = 50


class _Request(NamedTuple):
    alloc_id: str
    ports: Collection[AllocatedPort]
    membership: Membership
    settings: TaskSettings


class AllNetworks:
    """Owned by the node's machine. Each method does the same as that of the two kinds.

    Allocations that come or go at the same time share the runs of `ip` and `nft`, which cost more than their work.
    """

    def __init__(self, config: NodeConfig) -> None:
        state, client = config.state_path, config.client
        everywhere = self._everywhere = client.bind_wildcard_default_host_network and not client.host_networks
        self._bridge = Networks(
            Bridge.of(client),
            state / "networks",
            everywhere=everywhere,
            is_loopback_node=client.network_interface == "lo" and not client.host_networks,
        )
        self._engines = EngineNetworks(client.bridge_network_name, state / "engine-rules.json")
        self._conflicts = PortConflicts(state / "port-conflicts.json")
        self.private_ports = PrivatePorts(self._bridge.bridge, state / "private-ports.json")
        #: the jobs of the allocations that have a network.
        self._jobs: dict[str, str] = {}
        #: called for each allocation that relies on the node's name server.
        self.on_dns_client: Callable[[], None] = lambda: None
        self._cni = CniNetworks(
            state / "cni-networks",
            config_dir=Path(config.client.cni_config_dir),
            path=config.client.cni_path,
            everywhere=everywhere,
        )
        #: gets each network of CNI plugins, and None when it is removed. Returns its name server; "": none.
        self.on_cni: Callable[[str, AllocNetwork | None], str] = lambda alloc_id, network: ""
        lock = asyncio.Lock()
        self._attaching = Batches(self._attach_all, lock, most=_BATCH_MAX)
        self._detaching = Batches(self._detach_all, lock, most=_BATCH_MAX)

    def open(self) -> None:
        """Find out what this machine can do. Raises: OSError."""
        self._bridge.open()
        self._cni.open()
        self._conflicts.load()
        self._engines.load()
        self.private_ports.load()

    def advertise(self, node: Node) -> Node:
        """The node's record, with all networks."""
        if not self._everywhere:
            node = replace(node, attributes=node.attributes | {PRIVATE_PORTS: "true"})
        if blockage := self._engines.blockage:
            node = replace(node, attributes=node.attributes | {ENGINE_BLOCKED: blockage})
        return self._cni.advertise(self._bridge.advertise(node))

    async def guard_ports(self, alloc: Allocation, group: TaskGroup) -> None:
        """Keep strangers from the allocation's private ports, before they exist. Raises: NetworkProblem, OSError."""
        private = {port.label for port in mapped_ports(group) if port.private}
        if not private:
            return
        # an engine maps a port at the allocation's address, whatever else the job says
        known = _ports(alloc, group) if group.has_own_network else alloc.allocated_resources.shared.ports
        ports = [port for port in known if port.label in private]
        planned = mappings(ports, everywhere=self._everywhere and group.has_own_network)
        reachable = [mapping for mapping in planned if not is_loopback(mapping.host_ip)]
        if not self._bridge.problem:
            if reachable:
                await self.private_ports.add(alloc.id, reachable)
        elif exposed := next((port for port in ports if is_public(port.host_ip)), None):
            raise NetworkProblem(
                f'port "{exposed.label}" would be open to everybody at {exposed.host_ip}, because '
                f"{self._bridge.problem}. Repair that, or give the port `public = true`"
            )

    async def attach(
        self, alloc: Allocation, job: Job, group: TaskGroup, texts: Callable[[], Interpolator]
    ) -> AllocNetwork:
        """Make the network of an allocation. Raises: NetworkProblem, OSError."""
        ports = _ports(alloc, group) if job.rehearsal is None else []
        kind, _, name = group.networks[0].mode.partition("/")
        if self._mapped(alloc.id) is None:
            require_addresses(port.address for port in ports if port.address)
        owner = f"{job.namespace}/{job.id}/{job.create_index}"
        planned = self._cni.planned(ports, name) if kind == "cni" else self._bridge.planned(ports)
        warnings = await self._check_ports(alloc.id, owner, planned)
        self._jobs[alloc.id] = owner
        if kind == "cni":
            cni_args = arguments(job, group, texts())
            network = await asyncio.to_thread(self._cni.attach, alloc.id, ports, name, cni_args)
            network = replace(network, name_server=self.on_cni(alloc.id, network))
        else:
            request = _Request(
                alloc.id, ports, _membership(alloc, job, group.networks[0]), TaskSettings.of(group)
            )
            network = await self._attaching.do(request)
        modes = [each.address_mode for each in group.services]
        modes += [check.address_mode for each in group.services for check in each.checks]
        if "alloc_ipv6" in modes and not network.address_ipv6:
            advice = (
                "give its plugins a range" if kind == "cni" else "set bridge_network_subnet_ipv6 on the node"
            )
            raise NetworkProblem(f'it has no IPv6 address, which address_mode = "alloc_ipv6" needs; {advice}')
        if network.is_only_name_server:
            self.on_dns_client()
        return replace(network, warnings=tuple(warnings))

    def _mapped(self, alloc_id: str) -> tuple[Mapping, ...] | None:
        return self._bridge.mapped(alloc_id) or self._cni.mapped(alloc_id)

    def mapped(self) -> list[Mapping]:
        """The ports of all allocations."""
        return [each for alloc_id in self._jobs for each in self._mapped(alloc_id) or ()]

    async def _check_ports(self, alloc_id: str, job: str, planned: Sequence[Mapping] = ()) -> list[str]:
        """Returns warnings. Raises: NetworkProblem, only for `planned` ports of an allocation that has none yet."""
        deployed = self._mapped(alloc_id)
        if not (deployed or planned):
            return []
        return await asyncio.to_thread(
            self._conflicts.check,
            job,
            deployed or planned,
            is_deployed=bool(deployed),
            has_ipv6=bool(self._bridge.bridge.subnet_ipv6),
        )

    def _attach_all(self, requests: Sequence[_Request]) -> list[AllocNetwork]:
        return self._bridge.attach(
            {request.alloc_id: request.ports for request in requests},
            {request.alloc_id: request.membership for request in requests},
            {request.alloc_id: request.settings for request in requests},
        )

    def _detach_all(self, alloc_ids: Sequence[str]) -> list[None]:
        self._bridge.detach(alloc_ids)
        return [None] * len(alloc_ids)

    @property
    def bridge(self) -> Bridge | None:
        """The node's bridge; None when it cannot have one."""
        return None if self._bridge.problem else self._bridge.bridge

    @property
    def bridge_problem(self) -> str:
        """Why it cannot have one; "": it can."""
        return self._bridge.problem

    def lead_dns_to(self, port: int) -> None:
        """Let allocations on the bridge ask the name server at this port of the bridge's address."""
        self._bridge.dns_port = port

    async def detach(self, alloc_id: str) -> None:
        """Remove the network of an allocation. Raises: NetworkProblem, OSError."""
        if job := self._jobs.pop(alloc_id, ""):
            # a program that has started meanwhile must not keep its replacement from the port
            await self._check_ports(alloc_id, job)
        await self._detaching.do(alloc_id)
        await asyncio.to_thread(self._cni.detach, alloc_id)
        self.on_cni(alloc_id, None)

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Remove the networks of all other allocations."""
        self._bridge.keep_only(alloc_ids)
        self._cni.keep_only(alloc_ids)
        self.private_ports.keep_only(alloc_ids)

    async def watch(self, on_change: Callable[[], None]) -> None:
        """Repair the bridge for ever."""
        async with Scope("bridge") as scope:
            scope.spawn(self._bridge.guard_segments(), "segments")
            await self._bridge.watch(on_change)

    async def watch_engines(self, ports_in_use: PortsInUse, on_change: Callable[[], None]) -> None:
        """Report for ever what blocks the default networks of Docker and Podman, while a task is in one."""
        await self._engines.watch(ports_in_use, on_change)

    def close(self) -> None:
        """Let another agent have the bridge. Idempotent."""
        self._bridge.close()


def _ports(alloc: Allocation, group: TaskGroup) -> list[AllocatedPort]:
    """The allocation's ports, with what the job says about their mapping."""
    network = group.networks[0]
    wanted = {port.label: port for port in (*network.reserved_ports, *network.dynamic_ports)}
    return [
        replace(
            port,
            loopback=asked.loopback,
            protocol=asked.protocol,
            all_addresses=asked.all_addresses,
            address=asked.address,
        )
        if (asked := wanted.get(port.label))
        else port
        for port in alloc.allocated_resources.shared.ports
    ]


def _membership(alloc: Allocation, job: Job, network: Network) -> Membership:
    scope = f"{alloc.namespace}/"
    # clients such as nginx resolve a name only once
    name = scope + alloc.name if network.aliases or network.segments else ""
    if job.rehearsal is not None:
        # no other job can name these segments
        seal = f"/{scope}{job.id}"
        segments = tuple(f"{seal}/{segment.name}" for segment in network.segments)
        return Membership(name=name, segments=segments, internal=segments, seal=seal)
    if network.mode == PRIVATE_MODE:
        # its segments are in the private network. On the bridge, it has one for itself
        alone = (f"/{alloc.id}",)
        return Membership(name=name, segments=alone, internal=alone if network.is_internal else ())
    if job.restricted and not network.segments:
        # without a segment, it would reach the groups of all namespaces at any port
        return Membership(name=name, segments=(scope,))
    return Membership(
        name=name,
        segments=tuple(scope + each.name for each in network.segments),
        internal=tuple(scope + each.name for each in network.segments if each.internal),
    )
