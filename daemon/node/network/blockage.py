"""Finds a setting of the machine that blocks the mapped ports, or the name server. Blocking; run in a thread.

Checks do not notice that, because their packets are not forwarded. The settings are the operator's, so they stay.
"""

import json
import re
from collections.abc import Collection
from contextlib import suppress

import psutil

from daemon.node.network import kernel, programs
from daemon.node.network.drift import IP_FORWARD
from daemon.node.network.firewall import IPTABLES_INPUT, denies_bridge
from daemon.node.network.plan import Bridge

_MAY_ACCEPT = re.compile(r"\b(accept|jump|goto|vmap|queue)\b")
_DROPS_ALL = re.compile(r"(?m)policy drop|^\s*(counter )?(log .*)?(drop|reject)\b")
_ONLY_KNOWN_CONNECTIONS = re.compile(r"ct state (?!.*(\bnew\b|!=))")


def why_blocked(port_addresses: Collection[str]) -> str:
    """A clause with the remedy; "" if any new connection may pass. Raises: NetworkProblem, OSError.

    `port_addresses`: the node's addresses that the scheduler has given to the ports.
    """
    for device, entries in psutil.net_if_addrs().items():
        sysctl = f"net/ipv4/conf/{device}/forwarding"
        has_ports = any(entry.address in port_addresses for entry in entries)
        # without forwarding in general, the repair has failed, and says so
        if has_ports and device != "lo" and kernel.is_off(sysctl) and not kernel.is_off(IP_FORWARD):
            return f"IP forwarding is off for the interface {device}; run `sysctl {sysctl}=1` there"
    for item in json.loads(programs.run("nft", "--json", "list", "chains"))["nftables"]:
        chain = item.get("chain", {})
        drops = chain.get("hook") == "forward" and chain.get("policy") == "drop"
        if not drops or chain["family"] not in ("ip", "inet"):
            continue
        name = chain["family"], chain["table"], chain["name"]
        rules = programs.run("nft", "list", "chain", *name).splitlines()
        if not any(_MAY_ACCEPT.search(rule) and not _ONLY_KNOWN_CONNECTIONS.search(rule) for rule in rules):
            remedy = "`encamp help networks` has the rules to add"
            return f"the nftables chain `{' '.join(name)}` drops forwarded packets; {remedy}"
    return ""


def dns_blocker(bridge: Bridge) -> str:
    """The operator's own chain that seems to drop the DNS queries of allocations, or ""."""
    if denies_bridge(bridge, programs.filter_rules()):
        return IPTABLES_INPUT
    exceptions = (f'"{bridge.name}"', bridge.subnet, "status dnat", "172.16.0.0/12")
    with suppress(programs.NetworkProblem):
        for item in json.loads(programs.run("nft", "--json", "list", "chains"))["nftables"]:
            chain = item.get("chain", {})
            if chain.get("hook") != "input" or chain["family"] not in ("ip", "inet"):
                continue
            name = chain["family"], chain["table"], chain["name"]
            # the agent adds its rule to iptables, and firewalld has one like it
            if name == ("ip", "filter", "INPUT") or chain["table"] == "firewalld":
                continue
            rules = programs.run("nft", "--stateless", "list", "chain", *name)
            if _DROPS_ALL.search(rules) and not any(each in rules for each in exceptions):
                return " ".join(name)
    return ""
