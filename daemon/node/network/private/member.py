"""The node as a member of the private network: connects the core with the servers, the router and the allocations.

The node creates this object when the network is turned on, or when it finds the files of an earlier agent.
"""

import asyncio
import logging
import shutil
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.aio.threads import in_thread
from daemon.api.private_network import NodeNetworkResponse
from daemon.model.networking.private_network import Attachment, Directory, NetworkSettings, Roster
from daemon.model.node import Node
from daemon.node.config import NodeConfig
from daemon.node.network.detours import Detours
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.plan import Bridge
from daemon.node.network.private import local, status
from daemon.node.network.private.aliases import addresses_by_alias
from daemon.node.network.private.core import MemberCore
from daemon.node.network.private.feed import Feed
from daemon.node.network.private.files import Files, why_unable
from daemon.node.network.private.layout import Names
from daemon.node.network.private.probes import Prober
from daemon.node.network.private.router import Link, Router, RouterPlan, TunnelPlan
from daemon.node.network.private.rules import alloc_rules, router_rules
from daemon.node.network.private.tunnel import KeyPair, own_key
from daemon.node.network.programs import NetworkProblem
from plugins.fingerprint.network import machine_addresses
lazy from daemon.node.runner.taskconfig import Placed

log = logging.getLogger("encamp.node")

#: how long a new allocation waits for the node's first map, and for the confirmation of its address.
_ADMISSION_S = 15.0
_REPAIR_S = 10.0
#: the longest and the shortest pause between two looks at the allocations.
_LOOK_S, _PAUSE_S = 1.0, 0.02


class Surroundings(NamedTuple):
    """What the member uses of its node."""

    config: NodeConfig
    node_id: str
    feed: Feed
    runners: Mapping[str, local.Runner]
    detours: Detours
    #: the address of the node's ports.
    main_address: Callable[[], str]
    #: why the node has no bridge; "": it has one.
    bridge_problem: Callable[[], str]
    #: called when the node's record has changed.
    on_change: Callable[[], None]


class PrivateNetwork:
    """Owned by the node's `PrivateNetworkFront`. `start`, then `close`."""

    def __init__(self, node: Surroundings) -> None:
        self._node = node
        self._now_s = asyncio.get_running_loop().time
        self._files = Files(node.config)
        stored = self._files.load()
        self._core = MemberCore(node.node_id, stored, self._now_s())
        self._router = Router(Names(stored.bridge_name), Bridge.of(node.config.client))
        self._router_lock = asyncio.Lock()
        self._key: KeyPair | None = None
        #: why this machine cannot take part.
        self._obstacle = ""
        self._interfaces: dict[str, list[str]] = {}
        self._has_looked = asyncio.Event()
        #: the links of the allocations in the mode `private` that this agent has attached.
        self._attached: dict[str, tuple[str, Callable[[str], str]]] = {}
        #: the allocations that the router's rules let through.
        self._open: list[Attachment] = []
        #: notified when there may be something to do, and when the router has followed.
        self._changed, self._applied = Signal(), Signal()
        self._repair_s = 0.0
        self._aliases: dict[str, dict[str, tuple[str, ...]]] = {}
        self._aliases_basis: object = None
        self._advertised = self._advertisement()
        self._follow_pairs()
        self._scope = Scope("private network")

    def start(self, alloc_ids: Collection[str]) -> None:
        """`alloc_ids`: all that the node has."""
        self._core.release(self._core.leases.keys() - set(alloc_ids))
        prober = Prober(self._core, self._router, self._after_round)
        for name, loop in (
            ("map", partial(self._node.feed.follow, self._hear)),
            ("reports", self._keep_reporting),
            ("router", self._keep_router),
            ("probes", prober.run),
        ):
            self._scope.keep("private network", loop, name)

    def wake(self) -> None:
        self._changed.notify()

    def _hear(self, roster: Roster, directory: Directory) -> None:
        was_on = self._wanted_settings is not None
        self._core.hear(roster, directory, self._now_s())
        if not was_on:
            self._repair_s = 0.0
        self.wake()

    @property
    def _wanted_settings(self) -> NetworkSettings | None:
        return self._core.latest[0].settings if self._core.latest is not None else None

    def _living(self) -> list[local.Runner]:
        return [runner for runner in self._node.runners.values() if not runner.done.is_set()]

    # allocations

    async def attach(self, placed: Placed, network: AllocNetwork) -> AllocNetwork:
        """Connect an allocation that has its link to the bridge. Raises NetworkProblem, but only for a new one."""
        alloc_id = placed.alloc.id
        is_new = alloc_id not in self._core.leases
        if is_new and not await self._until(lambda: self._core.place is not None):
            why = self._problem or "it is off, or no server responds"
            raise NetworkProblem(
                f"this node is not in the private network: {why}; see `encamp cluster network status`"
            )
        lease = self._core.lease(alloc_id, f"{placed.alloc.namespace}/{placed.alloc.name}")
        if lease is None:
            raise NetworkProblem(
                "all addresses of this node in the private network are in use; a larger -subnet gives each node more"
            )
        rules = partial(alloc_rules, gateway=network.gateway, mappings=network.mappings)
        self._attached[alloc_id] = Path(network.namespace).name, rules
        self.wake()
        await self._update_router()
        warnings = network.warnings
        if is_new:
            if problem := self._router.problems.get("") or self._router.problems.get(alloc_id):
                raise NetworkProblem(f"the private network: {problem}")
            if not await self._until(lambda: self._is_open(alloc_id)):
                warnings += (
                    "It reaches nothing in the private network until the servers have confirmed its address",
                )
        return replace(
            network, address=lease.address, address_ipv6="", bridge_address=network.address, warnings=warnings
        )

    def _is_open(self, alloc_id: str) -> bool:
        return any(attachment.alloc_id == alloc_id for attachment in self._open)

    async def _until(self, condition: Callable[[], bool]) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(_ADMISSION_S):
                while not condition():
                    await self._applied.wait_past(self._applied.value)
        return condition()

    async def detach(self, alloc_id: str) -> None:
        self._attached.pop(alloc_id, None)
        if alloc_id in self._core.leases:
            self._core.release([alloc_id])
            self.wake()
            await self._update_router()

    def addresses_by_alias(self, placed: Placed) -> dict[str, tuple[str, ...]]:
        """What an allocation resolves. A guest finds the others of its kind on the bridge."""
        core, alloc_id = self._core, placed.alloc.id
        if alloc_id not in core.leases:
            return {}
        basis = core.directory, core.leases, core.nodes
        if basis != self._aliases_basis:
            self._aliases, self._aliases_basis = {}, basis
        if alloc_id not in self._aliases:
            attachments = [*core.confirmed, *core.remote]
            is_guest = core.leases[alloc_id].is_guest
            if is_guest:
                attachments = [attachment for attachment in attachments if not attachment.is_guest]
            aliases = addresses_by_alias(placed.job, placed.group, attachments, core.nodes)
            self._aliases[alloc_id] = {
                alias: listed for alias, listed in aliases.items() if listed or not is_guest
            }
        return self._aliases[alloc_id]

    # the router

    async def _keep_router(self) -> None:
        while True:
            seen = self._changed.value
            repairs = self._now_s() >= self._repair_s
            if repairs:
                self._repair_s = self._now_s() + _REPAIR_S
                await self._look_at_machine()
                self._has_looked.set()
            self._admit_guests()
            await self._update_router(repairs=repairs)
            await asyncio.sleep(_PAUSE_S)
            await self._changed.wait_past(seen, _LOOK_S)

    async def _look_at_machine(self) -> None:
        settings = self._wanted_settings
        is_member = self._core.place is not None
        if not is_member and settings is None:
            self._obstacle = ""
            return
        self._interfaces = await in_thread(machine_addresses)
        obstacle = self._node.bridge_problem()
        if not obstacle and settings is not None and not (is_member and self._key):
            obstacle = await in_thread(why_unable, self._node.config, settings)
        # a member keeps what it can of the network, and its router says what is missing
        if self._key is None and (is_member or not obstacle):
            try:
                self._key = await in_thread(own_key, self._files.key)
            except (NetworkProblem, OSError) as error:
                obstacle = obstacle or f"it cannot make its key: {error}"
        if obstacle and obstacle != self._obstacle:
            log.warning("this node cannot take part in the private network: %s", obstacle)
        self._obstacle = obstacle
        self.wake()

    def _admit_guests(self) -> None:
        core = self._core
        hosting_jobs = set(core.directory.hosting_jobs)
        guests = {
            runner.alloc_id: runner
            for runner in self._living()
            if local.is_guest(runner.placed, hosting_jobs)
        }
        leases = core.leases
        core.release(
            [alloc_id for alloc_id, lease in leases.items() if lease.is_guest and alloc_id not in guests]
        )
        for alloc_id, runner in guests.items():
            if runner.placed.network is not None and not runner.is_leaving:
                core.lease(alloc_id, "", is_guest=True)
        if core.leases is not leases:
            self.wake()

    async def _update_router(self, *, repairs: bool = False) -> None:
        await self._has_looked.wait()
        async with self._router_lock:
            if self._core.is_switched_off:
                await self._leave()
            elif self._core.place is not None:
                plan, confirmed = self._plan(), self._core.confirmed
                if repairs or not self._router.is_current(plan):
                    await in_thread(self._router.apply, plan, repairs=repairs)
                self._open = confirmed
                self._applied.notify()
                await self._files.save(self._core.stored)
        self._follow_pairs()

    def _plan(self) -> RouterPlan:
        core, place = self._core, self._core.place
        assert place is not None
        addresses = {address for addresses in self._interfaces.values() for address in addresses}
        allocs = (runner.placed for runner in self._living())
        ports = local.service_ports(allocs, self._node.main_address(), addresses)
        mtus = {pair.peer.slot: pair.path.mtu for pair in core.pairs.values()}
        redirects = core.redirects(self._now_s())
        return RouterPlan(
            place=place,
            rules=router_rules(place, self._router.names, core.confirmed, core.remote, ports, redirects),
            redirects=redirects.successors,
            links={alloc_id: self._link(alloc_id, lease.address) for alloc_id, lease in core.leases.items()},
            tunnel=TunnelPlan(self._key, core.tunnel_peers(place), mtus),
            primaries={
                (each.namespace, each.job_id, each.database): each.address
                for each in core.directory.attachments
                if each.database and each.is_listed
            },
        )

    def _link(self, alloc_id: str, address: str) -> Link:
        if alloc_id in self._attached:
            namespace, rules_for = self._attached[alloc_id]
            return Link(address, namespace, rules_for(address))
        runner = self._node.runners.get(alloc_id)
        if self._core.leases[alloc_id].is_guest and runner is not None and runner.placed.network is not None:
            return Link(address, Path(runner.placed.network.namespace).name)
        return Link(address)

    async def _leave(self) -> None:
        """Remove the router and the files."""
        if not self._files.directory.exists():
            return
        try:
            await in_thread(self._router.remove)
            await in_thread(shutil.rmtree, self._files.directory)
        except (NetworkProblem, OSError) as error:
            log.error("the private network cannot be removed: %s", error)
            return
        self._core.forget()
        self._files, self._key = Files(self._node.config), None
        log.info("this node has left the private network")

    # the servers

    async def _keep_reporting(self) -> None:
        while True:
            seen = self._changed.value
            settings, key = self._wanted_settings, self._key
            if (
                settings is not None
                and key is not None
                and (self._core.place is not None or not self._obstacle)
            ):
                await self._report(settings, key)
            await asyncio.sleep(_PAUSE_S)
            await self._changed.wait_past(seen, _LOOK_S)

    async def _report(self, settings: NetworkSettings, key: KeyPair) -> None:
        config = self._node.config
        configured = config.client.private_network_endpoint, config.advertised_host
        endpoints = local.own_endpoints(
            settings,
            self._node.main_address(),
            configured,
            self._interfaces,
            config.client.bridge_network_name,
        )
        listed = {runner.alloc_id for runner in self._living() if not runner.is_leaving}
        if claims := self._core.claims(key.public, endpoints, listed):
            await self._node.feed.report(key.public, endpoints, claims)

    # what others see

    def _after_round(self, is_router_broken: bool) -> None:
        if is_router_broken and not self._router.problems:
            self._repair_s = 0.0
        self.wake()

    def _follow_pairs(self) -> None:
        self._node.detours.replace(status.detours(self._core, self._now_s()))
        advertisement = self._advertisement()
        if advertisement != self._advertised:
            self._advertised = advertisement
            self._node.on_change()

    @property
    def _problem(self) -> str:
        """Why the node takes no new allocations for this network."""
        problems = self._router.problems
        of_router = problems.get("") or problems.get("tunnel") or problems.get("uplink")
        return self._obstacle or of_router or self._node.feed.refusal

    def _advertisement(self) -> status.Advertisement:
        cut_off = {
            part: problem for part, problem in self._router.problems.items() if part in self._core.leases
        }
        return status.advertisement(
            self._core, self._router.names, self._problem, cut_off, self._node.detours.used, self._now_s()
        )

    def advertise(self, node: Node) -> Node:
        return self._advertised.added_to(node)

    @property
    def settings(self) -> NetworkSettings | None:
        """None unless the node is a member."""
        return self._core.place.settings if self._core.place is not None else None

    def status(self) -> NodeNetworkResponse:
        is_member = self._core.place is not None
        return NodeNetworkResponse(
            problem=self._problem or ("" if is_member else "it has not joined yet"),
            implementation=self._router.tunnel.implementation if is_member and not self._problem else "",
            pairs=status.pair_statuses(self._core, self._node.detours.used, self._now_s()),
        )

    async def close(self, *, removes_router: bool) -> None:
        """Without `removes_router`, the traffic continues."""
        await self._scope.close()
        if removes_router:
            await self._leave()
