"""Keeps groups of the private network off nodes behind NAT, unless their job has chosen such a node. Pure.

Theory: two nodes behind different NATs have no path, so nothing may get there by chance.
"""

from collections.abc import Iterable

from daemon.model.policies import Constraint
from daemon.scheduler.fit.operators import canonical

_ONE_NODE = ("${node.unique.id}", "${node.unique.name}", "${attr.unique.hostname}")
_GENERAL_POOLS = ("", "default", "all")


def names_its_nodes(node_pool: str, constraints: Iterable[Constraint]) -> bool:
    """Whether these leave only one node, or only a pool that somebody has set up."""
    if node_pool not in _GENERAL_POOLS:
        return True
    for constraint in constraints:
        names_pool = constraint.l_target == "${node.pool}" and constraint.r_target not in _GENERAL_POOLS
        is_literal = "${" not in constraint.r_target
        if (
            canonical(constraint.operand) == "="
            and is_literal
            and (names_pool or constraint.l_target in _ONE_NODE)
        ):
            return True
    return False
