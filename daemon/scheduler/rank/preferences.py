"""The preferences of a group: the parts of the score that are known before anything is placed. Pure.

Theory: affinities come from the job file. The nodes on which the job failed recently come from the leader, which
remembers failures longer than the reschedule trackers of allocations do. A failure counts less with time, so that a
repaired node is used again.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import reduce

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.fleet import Fleet
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import Affinity, Constraint
from daemon.model.scheduling.scheduler_config import SPREAD, SchedulerConfig
from daemon.scheduler.fit.targets import constraint_mask
from daemon.scheduler.rank.spread import Spreads, spreads_of

AFFINITY = "node-affinity"
BOOST = "allocation-spread"
FAILURES = "recent-failures"


@dataclass(frozen=True)
class Preferences:
    """Preferences of one group on one fleet."""

    #: name of a score part -> its figure for each row; these parts count on every row.
    parts: dict[str, NDArray[np.float64]] = field(default_factory=dict)
    spreads: Spreads | None = None
    #: prefer free nodes (the algorithm `spread`).
    loose: bool = False

    @property
    def worth(self) -> NDArray[np.float64] | None:
        """Sum of the parts; None without any."""
        return reduce(np.add, self.parts.values()) if self.parts else None


NO_PREFERENCES = Preferences()


def preferences_of(
    job: Job, group: TaskGroup, fleet: Fleet, config: SchedulerConfig, failures: Mapping[str, float]
) -> Preferences:
    """All preferences of the group. `failures`: node id -> weight of the job's failures there, from 0 to 1."""
    parts = {}
    affinity = affinity_column(fleet, affinities_of(job, group))
    if affinity is not None:
        parts[AFFINITY] = affinity
    rows = {fleet.row_of[node_id]: worth for node_id, worth in failures.items() if node_id in fleet.row_of}
    if rows:
        parts[FAILURES] = np.zeros(fleet.length)
        parts[FAILURES][list(rows)] = [-worth for worth in rows.values()]
    return Preferences(parts, spreads_of(fleet, job, group), config.scheduler_algorithm == SPREAD)


# Affinities: one figure per row that says how well the node matches the preferences.
#
# Theory: the figure is the sum of the weights of the matching affinities, divided by the sum of all absolute weights.
# The affinities of the job, the group and its tasks count together. If there is any affinity, the figure is a part of
# every node's score, even where it is 0. So a node without a match scores clearly lower than a node with one.


def affinities_of(job: Job, group: TaskGroup) -> tuple[Affinity, ...]:
    """All affinities that apply to the group."""
    of_tasks = tuple(affinity for task in group.tasks for affinity in task.affinities)
    return (*job.affinities, *group.affinities, *of_tasks)


def affinity_column(fleet: Fleet, affinities: tuple[Affinity, ...]) -> NDArray[np.float64] | None:
    """One figure from -1 to 1 per row; None without affinities."""
    whole = sum(abs(affinity.weight) for affinity in affinities)
    if not whole:
        return None
    column: NDArray[np.float64] = np.zeros(fleet.length)
    for affinity in affinities:
        # floats represent whole numbers exactly, and converting a mask to floats costs half as much as to integers.
        column += constraint_mask(fleet, _rule(affinity)).astype(np.float64) * affinity.weight
    column /= whole
    return column


def _rule(affinity: Affinity) -> Constraint:
    return Constraint(l_target=affinity.l_target, r_target=affinity.r_target, operand=affinity.operand)
