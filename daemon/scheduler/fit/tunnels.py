"""Keeps new allocations of the private network away from its broken pairs. Pure.

Theory: nobody knows which side of a pair is at fault, so nodes are compared. The better one lacks fewer of the job's
nodes, and then fewer of the other candidates. Worse ones are used only if the better ones have too little room, because
an instance that reaches some of the others may still be of use.
"""

from collections import defaultdict
from collections.abc import Collection

import numpy as np

from daemon.fleet.columns import Ints, Mask, true_rows
from daemon.fleet.fleet import Fleet
from daemon.model.node import BROKEN_PEERS
from daemon.scheduler.fit.feasible import Check


def broken_peers(fleet: Fleet) -> dict[int, list[int]]:
    """By row, the rows that its node says it does not reach."""
    column = fleet.column(f"attr.{BROKEN_PEERS}")
    if column is None:
        return {}
    peers = {}
    for row in true_rows((column.codes >= 0) & fleet.alive).tolist():
        node_ids = column.vocabulary[column.codes[row]].split(",")
        peers[row] = [fleet.row_of[node_id] for node_id in node_ids if node_id in fleet.row_of]
    return peers


def best_connected(
    broken: dict[int, list[int]], job_rows: Collection[int], candidates: Mask, room: Ints, wanted: int
) -> Check:
    """Admits the best candidates that together have room for `wanted` allocations."""
    tiers = defaultdict(list)
    for row in true_rows(candidates).tolist():
        peers = broken.get(row, ())
        lacked_of_job = sum(peer in job_rows for peer in peers)
        lacked_candidates = sum(bool(candidates[peer]) for peer in peers)
        tiers[lacked_of_job, lacked_candidates].append(row)
    excluded = np.zeros(len(candidates), dtype=np.bool_)
    for _, rows in sorted(tiers.items()):
        excluded[rows] = wanted <= 0
        wanted -= int(room[rows].sum())
    return Check("tunnel", "has a broken pair in the private network", ~excluded)
