"""Computes the class of a node. Nodes of one class pass the same constraints.

Theory: the class is a hash of the facts that constraints usually check. Keys that begin with `unique.` are left out, as
are cpu, memory, device instances, volumes and the states of drivers. Blocked evaluations are woken by class.
Pure.
"""

import hashlib

import msgspec

from daemon.model.node import Node

UNIQUE = "unique."


def computed_class(node: Node) -> str:
    """`v1:` and 16 hex digits; the same for nodes with equal facts."""
    facts: list[object] = [
        node.datacenter,
        node.node_class,
        node.node_pool,
        _common(node.attributes),
        _common(node.meta),
    ]
    devices = node.node_resources.devices
    if devices:
        facts.append(sorted((group.key, sorted(group.attributes.items())) for group in devices))
    return "v1:" + hashlib.blake2b(msgspec.json.encode(facts), digest_size=8).hexdigest()


def _common(pairs: dict[str, str]) -> list[tuple[str, str]]:
    return sorted((key, value) for key, value in pairs.items() if not key.startswith(UNIQUE))
