"""Finds out why packets do not pass between the default network of Docker or Podman and other machines.

Theory: that network and its rules are the engine's, so the agent only reports. Checks do not notice the fault, because
the node's own packets are not forwarded. An engine may be configured to make no rules, so they count as missing only
if this agent has seen them before.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from ipaddress import ip_network

import psutil

from daemon.node.network import kernel, programs
from daemon.node.network.blockage import why_blocked
from daemon.node.network.drift import IP_FORWARD
from daemon.node.network.firewall import never_forwards
from daemon.node.network.programs import NetworkProblem

_RELOAD_PODMAN = "podman network reload --all"
#: the bridges of the default networks -> the command that makes their rules again.
_BRIDGES = {"docker0": "systemctl restart docker", "podman0": _RELOAD_PODMAN, "cni-podman0": _RELOAD_PODMAN}
_CHECK_S = 15.0


class EngineNetworks:
    """Owned by the node's networks."""

    def __init__(self, own_bridge: str) -> None:
        #: a clause with the remedy; "" if nothing is known to be wrong.
        self.blockage = ""
        self._own_bridge = own_bridge
        self._subnets_with_rules: set[str] = set()

    async def watch(self, is_in_use: Callable[[], bool], on_change: Callable[[], None]) -> None:
        """Check for ever, but only while a task is in such a network."""
        previous = ""
        while True:
            await asyncio.sleep(_CHECK_S)
            cause = await asyncio.to_thread(self.check) if is_in_use() else ""
            # an engine or a firewall that is reloaded has no rules for a moment
            blockage = cause if cause == previous else ""
            previous = cause
            if blockage != self.blockage:
                self.blockage = blockage
                on_change()

    def check(self) -> str:
        """The cause as of now, or "". Blocking."""
        # without root or these programs, nothing is known
        with suppress(NetworkProblem, OSError):
            for device, subnet in _bridges_with_containers():
                if cause := self._why_blocked(device, subnet):
                    return f"the containers on {device} are cut off from other machines: {cause}"
        return ""

    def _why_blocked(self, device: str, subnet: str) -> str:
        if _is_named_by_a_rule(subnet):
            self._subnets_with_rules.add(subnet)
        elif subnet in self._subnets_with_rules:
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


def _is_named_by_a_rule(subnet: str) -> bool:
    """The engines name it in their rule for masquerading. nft does not list the rules of legacy iptables."""
    if subnet in programs.run("nft", "--terse", "list", "ruleset"):
        return True
    with suppress(NetworkProblem):
        return subnet in programs.run("iptables", "-w", "-t", "nat", "-S")
    return False
