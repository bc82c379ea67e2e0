"""Finds a setting of the machine that blocks the mapped ports, or the name server. Blocking; run in a thread.

Checks do not notice that, because their packets are not forwarded. The settings are the operator's, so they stay.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from pathlib import Path

from daemon.node.network import programs
from daemon.node.network.firewall import IPTABLES_INPUT, denies_bridge
from daemon.node.network.plan import Bridge

_MAY_ACCEPT = re.compile(r"\b(accept|jump|goto|vmap|queue)\b")
_DROPS_ALL = re.compile(r"(?m)policy drop|^\s*(counter )?(log .*)?(drop|reject)\b")
_ONLY_KNOWN_CONNECTIONS = re.compile(r"ct state (?!.*(\bnew\b|!=))")


def why_blocked() -> str:
    """A clause with the remedy; "" if any new connection may pass. Raises: NetworkProblem, OSError."""
    if Path("/proc/sys/net/ipv4/ip_forward").read_text().strip() == "0":
        return "IP forwarding is off; run `sysctl net.ipv4.ip_forward=1` there"
    for item in json.loads(programs.run("nft", "--json", "list", "chains"))["nftables"]:
        chain = item.get("chain", {})
        drops = chain.get("hook") == "forward" and chain.get("policy") == "drop"
        if not drops or chain["family"] not in ("ip", "inet"):
            continue
        name = chain["family"], chain["table"], chain["name"]
        rules = programs.run("nft", "list", "chain", *name).splitlines()
        if not any(_MAY_ACCEPT.search(rule) and not _ONLY_KNOWN_CONNECTIONS.search(rule) for rule in rules):
            return f"the nftables chain `{' '.join(name)}` drops them; `encamp help networks` has the rules to add"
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
