"""Finds a setting of the machine that keeps all other machines from the mapped ports. Blocking; run in a thread.

Checks do not notice that, because their packets are not forwarded. The settings are the operator's, so they stay.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

from daemon.node.network import programs

_MAY_ACCEPT = re.compile(r"\b(accept|jump|goto|vmap|queue)\b")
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
