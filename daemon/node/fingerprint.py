"""Runs the probes and creates the node's record from their results and those of the drivers.

Theory: each probe runs in a thread with a timeout, at the start and then at its own interval. Its new result replaces
the old one. When a probe fails, its last result stays, the node's record says why, and the probe is repeated. A
probe that hangs is not started again until it has ended.
"""

import asyncio
import ipaddress
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from types import MappingProxyType

from daemon.aio.scope import Scope
from daemon.config.settings import HostNetworkSettings
from daemon.model.enums import NodeStatus
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.addresses import is_public
from daemon.model.node import (
    PLUGIN_PROBLEM,
    PUBLIC_ADDRESSES,
    DriverInfo,
    HostNetwork,
    HostVolume,
    Node,
    NodeDevice,
    NodeNetwork,
    NodeReserved,
    NodeResources,
)
from daemon.node.config import NodeConfig
from daemon.node.identity import Identity
from plugins.fingerprint.base import Fingerprinter, ProbeContext, ProbeResult
from plugins.hosts.probe import HostedFingerprinter

log = logging.getLogger("encamp.node")

_PROBE_S = 10.0
_ADDRESS_S, _ADDRESS_TRIES = 0.5, 120
#: seconds after which a probe that has failed is repeated at the latest.
_FAILED_PERIOD_S = 10.0
#: whether they come from a part of encamp, not from a plugin of a third party; the attributes.
OwnedAttributes = tuple[bool, dict[str, str]]


class Fingerprints:
    """The results of the probes. Owned by the node agent."""

    def __init__(
        self, config: NodeConfig, kinds: list[type[Fingerprinter]], on_change: Callable[[], None]
    ) -> None:
        self._context = ProbeContext(data_dir=config.data_dir, overrides=config.overrides)
        self._probes = {kind.name: kind() for kind in kinds}
        self._on_change = on_change
        self._found: dict[str, ProbeResult] = {}
        self._running: dict[str, asyncio.Future[ProbeResult]] = {}
        #: probe -> why its last run has failed.
        self.problems: dict[str, str] = {}

    async def start(self) -> None:
        """Run all probes once."""
        async with Scope("probes") as scope:
            for name in self._probes:
                scope.spawn(self._probe(name), name)
            await scope.drain()

    async def run(self) -> None:
        """Repeat the periodic probes for ever, and the others until they have answered."""
        async with Scope("probes") as scope:
            for name, probe in self._probes.items():
                if probe.period_s > 0 or name in self.problems:
                    scope.keep("probes", partial(self._again, name, probe.period_s), name)
            await scope.drain()

    async def await_address(self, config: NodeConfig) -> None:
        """After a boot, the interface may come up later than the agent. Gives up after a minute."""
        for _ in range(_ADDRESS_TRIES):
            if "network" not in self._probes or self.resources(config).networks:
                return
            await asyncio.sleep(_ADDRESS_S)
            if await self._probe("network"):
                self._on_change()

    async def _again(self, name: str, period_s: float) -> None:
        while period_s > 0 or name in self.problems:
            has_failed = name in self.problems
            await asyncio.sleep(
                period_s if 0 < period_s < _FAILED_PERIOD_S or not has_failed else _FAILED_PERIOD_S
            )
            if await self._probe(name):
                self._on_change()

    async def _probe(self, name: str) -> bool:
        """Run one probe. True when its result or its problem has changed."""
        if name in self._running:
            return False
        loop = asyncio.get_running_loop()
        running = loop.run_in_executor(None, self._probes[name].probe, self._context)
        self._running[name] = running
        running.add_done_callback(lambda done: self._ended(name, done))
        try:
            found = await asyncio.wait_for(asyncio.shield(running), _PROBE_S)
        except TimeoutError:
            return self._failed(name, f"has not responded within {_PROBE_S:g} s")
        except Exception as error:
            return self._failed(name, f"failed: {error}")
        if self.problems.pop(name, None) is None and found == self._found.get(name):
            return False
        self._found[name] = found
        return True

    def _failed(self, name: str, why: str) -> bool:
        """True for the first failure in a row. Its words stay: those of the next may differ each time, and each change
        is a write to the cluster's state."""
        if name in self.problems:
            return False
        self.problems[name] = f"fingerprinter {name} {why}"
        log.warning("%s", self.problems[name])
        return True

    def _ended(self, name: str, done: asyncio.Future[ProbeResult]) -> None:
        self._running.pop(name, None)
        if not done.cancelled():
            done.exception()  # logged by the caller that still waits

    def _results(self) -> list[tuple[bool, ProbeResult]]:
        """The results of the probes; those of encamp's own probes (True) come last."""
        found = [
            (not isinstance(self._probes[name], HostedFingerprinter), result)
            for name, result in self._found.items()
        ]
        return sorted(found, key=lambda each: each[0])

    @property
    def attributes(self) -> list[OwnedAttributes]:
        """All attributes that have a value."""
        return [
            (is_own, {key: value for key, value in result.attributes.items() if value})
            for is_own, result in self._results()
        ]

    def addresses(self) -> set[str]:
        """Those that the machine has, and those that a plugin offers for it."""
        found: set[str] = set()
        for _, result in self._results():
            found.update(address for _, address in result.resources.addresses or ())
            found.update(address for _, address, _ in result.resources.networks or ())
        return found

    def resources(self, config: NodeConfig, devices: tuple[NodeDevice, ...] = ()) -> NodeResources:
        """The node's resources, combined from the results of all probes; `devices` come from the device plugins."""
        facts: dict[str, int] = {}
        networks: tuple[NodeNetwork, ...] = ()
        core_ids: tuple[int, ...] = ()
        addresses: tuple[tuple[str, str], ...] = ()
        names = {
            "cpu_mhz": "cpu_shares",
            "cpu_cores": "total_cores",
            "memory_mb": "memory_mb",
            "disk_mb": "disk_mb",
        }
        for is_own, result in self._results():
            for source, target in names.items():
                value = getattr(result.resources, source)
                is_replaced = is_own and target in facts and source in config.client.plugins_may_replace
                if value is not None and not is_replaced:
                    facts[target] = value
            if result.resources.core_ids is not None:
                core_ids = result.resources.core_ids
            addresses = result.resources.addresses or addresses
            if result.resources.networks is not None:
                networks = tuple(
                    NodeNetwork(device=device, ip=ip, mbits=mbits)
                    for device, ip, mbits in result.resources.networks
                )
        return NodeResources(
            cpu_shares=facts.get("cpu_shares", 0),
            total_cores=facts.get("total_cores", 0),
            core_ids=core_ids,
            memory_mb=facts.get("memory_mb", 0),
            disk_mb=facts.get("disk_mb", 0),
            networks=networks,
            devices=devices,
            host_networks=host_networks(config.client.host_networks, addresses),
            min_dynamic_port=config.client.min_dynamic_port,
            max_dynamic_port=config.client.max_dynamic_port,
        )


def joined(parts: Iterable[OwnedAttributes], may_replace: Collection[str]) -> dict[str, str]:
    """The attributes of all parts. Plugins of third parties can add some, and replace those with these names. Pure."""
    own: dict[str, str] = {}
    others: dict[str, str] = {}
    for is_own, attributes in parts:
        (own if is_own else others).update(attributes)
    return {
        **others,
        **{key: value for key, value in own.items() if key not in others or key not in may_replace},
    }


def make_node(
    config: NodeConfig,
    identity: Identity,
    fingerprints: Fingerprints,
    drivers: dict[str, DriverInfo],
    driver_attributes: list[OwnedAttributes],
    devices: tuple[NodeDevice, ...],
    problems: Mapping[str, str] = MappingProxyType({}),
) -> Node:
    """The node's record for the registration. `problems`: what is wrong with other plugins than probes, by name."""
    attributes = joined([*fingerprints.attributes, *driver_attributes], config.client.plugins_may_replace)
    for name, problem in {**problems, **fingerprints.problems}.items():
        attributes[PLUGIN_PROBLEM + name] = problem
    if config.version:
        attributes["nomad.version"] = config.version
    attributes[ATTRIBUTE] = str(LEVEL)
    if public := sorted(filter(is_public, fingerprints.addresses())):
        attributes[PUBLIC_ADDRESSES] = ",".join(public)
    resources, kept = fingerprints.resources(config, devices), config.client.reserved
    attributes["cpu.usablecompute"] = str(max(0, resources.cpu_shares - kept.cpu))
    ingress = config.client.ingress
    own_ports = (ingress.http_port, ingress.https_port) if ingress.enabled and not config.dev else ()
    volumes = {
        name: HostVolume(name=name, path=volume.path, read_only=volume.read_only)
        for name, volume in sorted(config.client.host_volumes.items())
    }
    return Node(
        id=identity.node_id,
        secret_id=identity.secret_id,
        name=config.name,
        datacenter=config.datacenter,
        node_class=config.client.node_class,
        node_pool=config.client.node_pool,
        attributes=attributes,
        meta=config.client.meta,
        # a copy, because the heartbeat compares this record with the next one
        drivers=dict(drivers),
        host_volumes=volumes,
        node_resources=resources,
        reserved=NodeReserved(
            cpu_shares=kept.cpu,
            memory_mb=kept.memory_mb,
            disk_mb=kept.disk_mb,
            cores=kept.cores,
            ports=tuple(sorted({*kept.ports, *own_ports})),
        ),
        node_max_allocs=config.client.node_max_allocs,
        status=NodeStatus.INITIALIZING,
    )


# Host networks: selects the machine's addresses for each network that the operator has named.
#
# Theory: a rule selects addresses by interface, by address range, or both. A network without an address on this machine
# is not offered, so that no job that needs it is placed here. When an address appears or disappears, the node registers
# again.


def host_networks(
    rules: Mapping[str, HostNetworkSettings], addresses: Iterable[tuple[str, str]]
) -> dict[str, HostNetwork]:
    """The networks that have an address. `addresses`: (interface, address), the preferred ones first."""
    known = list(addresses)
    found = {}
    for name, rule in sorted(rules.items()):
        admitted = tuple(
            dict.fromkeys(address for device, address in known if _admits(rule, device, address))
        )
        if admitted:
            found[name] = HostNetwork(name=name, addresses=admitted, reserved_ports=rule.reserved_ports)
    return found


def _admits(rule: HostNetworkSettings, device: str, address: str) -> bool:
    if rule.interface and device != rule.interface:
        return False
    # an address of the other IP version is simply not in the range; this is not an error.
    return not rule.cidr or ipaddress.ip_address(address) in ipaddress.ip_network(rule.cidr, strict=False)
