"""Decaying scores of failures per (node, job) and per node. Pure.

Theory: each failure counts as one, and this value halves with each half-life. So a score is one number and a time. If a
job fails on one node, that is evidence against the node. If a job fails on many nodes, the job itself is the likely
cause. So each job has a weight of at most one, however often it fails, which is divided among the nodes by their shares
of its failures. The sum of these parts (blames) is the node's score. Launched jobs count as their parent.

All scores fade at the same rate. So a job's sum over the nodes is kept as one more number, and the score of a node
grows only through failures. Between two checks, only nodes with new failures must be checked.

Not here: what follows for a node (quarantine/rules.py); storing scores: a new leader computes them from the stored
failures.
"""

import math
from dataclasses import dataclass, field

JobKey = tuple[str, str]
#: a score that has faded to this is forgotten.
FADED = 0.02
PRUNED_AT_ONCE = 512


@dataclass(slots=True)
class Tally:
    """Failures of one job on one node. `score` is that of `at_ns`."""

    score: float = 0.0
    at_ns: int = 0
    count: int = 0
    first_ns: int = 0
    last_ns: int = 0

    def faded(self, now_ns: int, half_life_ns: int) -> float:
        """The score as of now."""
        return self.score * math.exp2(-max(0, now_ns - self.at_ns) / half_life_ns)

    def add(self, score: float, time_ns: int, half_life_ns: int) -> None:
        """Add a score from the given time; a negative one is subtracted."""
        now_ns = max(self.at_ns, time_ns)
        # a failure that is reported late has already faded a little.
        late = math.exp2((time_ns - now_ns) / half_life_ns)
        self.score = max(0.0, self.faded(now_ns, half_life_ns) + score * late)
        self.at_ns = now_ns


@dataclass
class _OfJob:
    """A job's sum over the nodes on which it has a score."""

    total: Tally = field(default_factory=Tally)
    nodes: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class Blame:
    """How much one job's failures count against a node, 0 to 1."""

    job: JobKey
    weight: float
    tally: Tally


class FailureScores:
    """The scores of all nodes and jobs."""

    def __init__(self, half_life_ns: int) -> None:
        self.half_life_ns = half_life_ns
        self._nodes: dict[str, dict[JobKey, Tally]] = {}
        self._jobs: dict[JobKey, _OfJob] = {}
        #: nodes with failures since the last `take_touched`.
        self._touched: set[str] = set()
        #: nodes that this round of pruning has not reached yet.
        self._unpruned: list[str] = []

    def __len__(self) -> int:
        return sum(map(len, self._nodes.values()))

    def add(self, node_id: str, job: JobKey, time_ns: int) -> None:
        """Count one more failure of the job on the node."""
        tally = self._nodes.setdefault(node_id, {}).setdefault(job, Tally(first_ns=time_ns))
        of_job = self._jobs.setdefault(job, _OfJob())
        of_job.nodes.add(node_id)
        for each in (tally, of_job.total):
            each.add(1.0, time_ns, self.half_life_ns)
        tally.first_ns = min(tally.first_ns, time_ns)
        tally.last_ns = max(tally.last_ns, time_ns)
        tally.count += 1
        self._touched.add(node_id)

    def retune(self, half_life_ns: int, now_ns: int) -> None:
        """Use another half-life from now on."""
        of_nodes = [tally for tallies in self._nodes.values() for tally in tallies.values()]
        for tally in (*of_nodes, *(of_job.total for of_job in self._jobs.values())):
            tally.score = self._faded(tally, now_ns)
            tally.at_ns = max(tally.at_ns, now_ns)
        self.half_life_ns = half_life_ns

    def forget_node(self, node_id: str) -> None:
        """Forget the failures on a node. The same jobs then count more against the other nodes."""
        for job, tally in self._nodes.pop(node_id, {}).items():
            self._subtract_from_job(job, node_id, tally)
            if job in self._jobs:
                self._touched.update(self._jobs[job].nodes)

    def prune(self, now_ns: int) -> None:
        """Remove faded scores, a few nodes in each call."""
        if not self._unpruned:
            self._unpruned = list(self._nodes)
        for node_id in self._unpruned[-PRUNED_AT_ONCE:]:
            tallies = self._nodes.get(node_id, {})
            for job in [job for job, tally in tallies.items() if self._faded(tally, now_ns) < FADED]:
                self._subtract_from_job(job, node_id, tallies.pop(job))
            if not tallies:
                self._nodes.pop(node_id, None)
        del self._unpruned[-PRUNED_AT_ONCE:]

    def nodes(self) -> list[str]:
        """Nodes with a score, in order."""
        return sorted(self._nodes)

    def take_touched(self) -> set[str]:
        """Nodes with failures since the last call."""
        touched = self._touched
        self._touched = set()
        return touched

    def of_job(self, job: JobKey, now_ns: int) -> dict[str, float]:
        """Node id -> the job's score there, at most 1, in the order of the ids."""
        of_job = self._jobs.get(job)
        if of_job is None:
            return {}
        tallies = ((node_id, self._nodes[node_id][job]) for node_id in sorted(of_job.nodes))
        found = ((node_id, self._faded(tally, now_ns)) for node_id, tally in tallies)
        return {node_id: min(1.0, score) for node_id, score in found if score >= FADED}

    def of_version(self, job: JobKey, submit_time_ns: int, now_ns: int) -> dict[str, float]:
        """The same, but without the failures of earlier versions, if those have failed on several nodes.

        Otherwise one bad release would crowd the instances of the next one on the nodes that it has not reached.
        """
        scores = self.of_job(job, now_ns)
        earlier = {node_id for node_id in scores if self._nodes[node_id][job].last_ns < submit_time_ns}
        if len(earlier) <= 1:
            return scores
        return {node_id: score for node_id, score in scores.items() if node_id not in earlier}

    def blames(self, node_id: str, now_ns: int) -> list[Blame]:
        """How much each job counts against a node, the highest weight first."""
        found = []
        for job, tally in self._nodes.get(node_id, {}).items():
            score = self._faded(tally, now_ns)
            if score >= FADED:
                # sums have rounding errors, but a share is never more than 1.
                share = min(1.0, score / self._faded(self._jobs[job].total, now_ns))
                found.append(Blame(job, min(1.0, score) * share, tally))
        return sorted(found, key=lambda blame: (-blame.weight, blame.job))

    def _faded(self, tally: Tally, now_ns: int) -> float:
        return tally.faded(now_ns, self.half_life_ns)

    def _subtract_from_job(self, job: JobKey, node_id: str, tally: Tally) -> None:
        of_job = self._jobs[job]
        of_job.nodes.discard(node_id)
        of_job.total.add(-tally.score, tally.at_ns, self.half_life_ns)
        if not of_job.nodes:
            del self._jobs[job]
