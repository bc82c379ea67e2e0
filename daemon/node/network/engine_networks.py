"""Finds out why packets do not pass between the default network of Docker or Podman and other machines.

Theory: that network and its rules are the engine's, so the agent only reports. Checks do not notice the fault, because
the node's own packets are not forwarded. An engine may be configured to make no rules, so they count as missing only
if an agent has seen them since the boot. Each published port has a rule of its own, which does not return with the
network's.
"""

import asyncio
import re
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path

import msgspec
import psutil

from daemon.node.identity import boot_id
from daemon.node.network import kernel, programs
from daemon.node.network.blockage import why_blocked
from daemon.node.network.drift import IP_FORWARD
from daemon.node.network.firewall import never_forwards
from daemon.node.network.programs import NetworkProblem
from plugins.private import replace_private_file, stored_json

_RELOAD_PODMAN = "podman network reload --all"
#: the bridges of the default networks -> the command that makes their rules again.
_BRIDGES = {"docker0": "systemctl restart docker", "podman0": _RELOAD_PODMAN, "cni-podman0": _RELOAD_PODMAN}
_CHECK_S = 15.0
_PORT = re.compile(r"dport (\d+)")
#: gives the ports that running containers publish in such a network; None if no container runs in one.
PortsInUse = Callable[[], Collection[int] | None]


class _Record(msgspec.Struct):
    """Kept for the next agent, so that its start does not end a report."""

    boot_id: str
    subnets_with_rules: set[str] = set()
    ports_with_rules: set[int] = set()
    blockage: str = ""


class EngineNetworks:
    """Owned by the node's networks."""

    def __init__(self, own_bridge: str, file: Path) -> None:
        self._own_bridge = own_bridge
        self._file = file
        self._record = _Record(boot_id="")

    @property
    def blockage(self) -> str:
        """A clause with the remedy; "" if nothing is known to be wrong."""
        return self._record.blockage

    def load(self) -> None:
        """Blocking."""
        self._record = _Record(boot_id=boot_id())
        stored = stored_json(self._file, _Record)
        if stored is not None and stored.boot_id == self._record.boot_id:
            self._record = stored

    async def watch(self, ports_in_use: PortsInUse, on_change: Callable[[], None]) -> None:
        """Check for ever, but only while a task is in such a network."""
        record = self._record
        previous, stored = record.blockage, msgspec.json.encode(record, order="sorted")
        while True:
            await asyncio.sleep(_CHECK_S)
            ports = ports_in_use()
            record.ports_with_rules.intersection_update(ports or ())
            cause = "" if ports is None else await asyncio.to_thread(self.check, ports)
            # an engine or a firewall that is reloaded has no rules for a moment
            if cause != record.blockage and cause in (previous, ""):
                record.blockage = cause
                on_change()
            previous = cause
            if (encoded := msgspec.json.encode(record, order="sorted")) != stored:
                # with a full disk, the next check tries again
                with suppress(OSError):
                    await asyncio.to_thread(replace_private_file, self._file, encoded)
                    stored = encoded

    def check(self, ports: Collection[int]) -> str:
        """The cause as of now, or "". `ports`: those that running containers publish. Blocking."""
        # without root or these programs, nothing is known
        with suppress(NetworkProblem, OSError):
            for device, subnet in _bridges_with_containers():
                if cause := self._why_blocked(device, subnet, ports):
                    return f"the containers on {device} are cut off from other machines: {cause}"
        return ""

    def _why_blocked(self, device: str, subnet: str, ports: Collection[int]) -> str:
        rules = _nat_rules()
        subnets = {subnet} if subnet in rules else set()
        mapped = set(map(int, _PORT.findall(rules))).intersection(ports)
        record = self._record
        record.subnets_with_rules |= subnets
        record.ports_with_rules |= mapped
        if subnet in record.subnets_with_rules - subnets or record.ports_with_rules - mapped:
            return f"the engine's firewall rules were removed; run `{_BRIDGES[device]}` there"
        if kernel.is_off(IP_FORWARD):
            return "IP forwarding is off; run `sysctl net.ipv4.ip_forward=1` there"
        if never_forwards(device, self._own_bridge, programs.filter_rules()):
            return (
                "the iptables chain FORWARD drops their packets; `encamp help networks` has the rules to add"
            )
        return why_blocked(())


def _bridges_with_containers() -> Iterator[tuple[str, str]]:
    """Each with its IPv4 subnet. A bridge without a port has no carrier."""
    states = psutil.net_if_stats()
    for device, entries in psutil.net_if_addrs().items():
        if device in _BRIDGES and device in states and states[device].isup:
            for entry in entries:
                if entry.family == socket.AF_INET:
                    yield device, str(ip_network(f"{entry.address}/{entry.netmask}", strict=False))


def _nat_rules() -> str:
    """Among others. The engines name their subnet for masquerading. nft does not list the rules of legacy iptables."""
    rules = programs.run("nft", "--terse", "list", "ruleset")
    with suppress(NetworkProblem):
        rules += programs.run("iptables", "-w", "-t", "nat", "-S")
    return rules
