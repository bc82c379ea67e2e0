"""Decides which nodes go into quarantine, and which are released. Pure.

Theory: level-triggered. `step` gets the nodes, the failure scores and the settings, and says which marks change. It
remembers nothing but the marks themselves. A node becomes suspicious when enough different jobs fail there, and stays
so until half of that score has faded. In quarantine it gets no new work, so its score falls by itself. Each pool has a
limited share of nodes in quarantine: those that are in quarantine already come first, then the worst ones. A mark that
has no effect says why.

Not here: scores (scores.py); when to check, and the log (controller.py).
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from itertools import chain

from daemon.model.base import NS_PER_S
from daemon.model.node import Node, NodeQuarantine
from daemon.model.scheduling.scheduler_config import OBSERVE, OFF, QuarantineConfig
from daemon.model.wording import many
from daemon.server.controllers.quarantine.scores import Blame, FailureScores

Marks = dict[str, NodeQuarantine | None]
#: node id -> how much each job counts against it.
Blames = dict[str, list[Blame]]

#: a job counts as one of the different jobs if its weight is at least this.
WEIGHT_MIN = 0.25
#: shares of the required number of jobs: the score that makes suspicious, and the one below which a node is released.
ENTER, LEAVE = 2 / 3, 1 / 3
#: a pool this large may always have one node in quarantine, unless the share is 0.
SEVERAL = 3
_NAMED = 5


@dataclass(frozen=True)
class _Suspect:
    node: Node
    score: float
    blames: list[Blame]

    @property
    def rank(self) -> tuple[bool, float, str]:
        """The sort key: nodes in quarantine come first, then the worst."""
        return (not self.node.quarantined, -self.score, self.node.id)


def step(
    nodes: Iterable[Node],
    scores: FailureScores,
    config: QuarantineConfig,
    now_ns: int,
    only: Collection[str] | None = None,
    restricted: Collection[str] = (),
) -> Marks:
    """Node id -> its new mark; None removes the mark. Nodes whose mark does not change are left out.

    `only`: nodes that have changed, other than by fading scores. All others are skipped, except marked ones.
    `restricted`: namespaces whose jobs count as one, so that a team cannot take a node from the others.
    """
    pools: dict[str, list[Node]] = {}
    for node in nodes:
        pools.setdefault(node.node_pool, []).append(node)
    marks: Marks = {}
    blames: Blames = {}
    if config.mode != OFF:
        for node in chain.from_iterable(pools.values()):
            if only is None or node.quarantine is not None or node.id in only:
                blames[node.id] = _one_for_each(restricted, scores.blames(node.id, now_ns))
    for name in sorted(pools):
        _pool(name, pools[name], blames, config, now_ns, marks)
    return marks


def _one_for_each(namespaces: Collection[str], blames: list[Blame]) -> list[Blame]:
    """Keep only the first job, which has the highest weight, in each of these namespaces."""
    kept = []
    seen = set()
    for blame in blames:
        namespace, _ = blame.job
        if namespace not in namespaces or namespace not in seen:
            kept.append(blame)
        seen.add(namespace)
    return kept


def quarantine_limit(serving: int, share_percent: int) -> int:
    """How many of `serving` nodes may be in quarantine at once."""
    least = 1 if serving >= SEVERAL and share_percent > 0 else 0
    return max(least, serving * share_percent // 100)


def _pool(
    name: str, nodes: list[Node], blames: Blames, config: QuarantineConfig, now_ns: int, marks: Marks
) -> None:
    """Add the changed marks of one node pool to `marks`. Suspects beyond the pool's limit are held back."""
    suspects = _suspects(nodes, blames, config)
    serving = sum(node.serving for node in nodes)
    most = quarantine_limit(serving, config.share_percent)
    for place, suspect in enumerate(sorted(suspects, key=lambda suspect: suspect.rank)):
        held_back = ""
        if config.mode == OBSERVE:
            held_back = "observing only"
        elif place >= most:
            held_back = (
                f"the quarantine limit of pool {name!r} is {most} of {many(serving, 'node')} "
                f"({config.share_percent}%)"
            )
        mark = suspect.node.quarantine
        if mark is None:
            marks[suspect.node.id] = NodeQuarantine(reason=_reason(suspect, now_ns), held_back=held_back)
        elif not _is_same_kind(mark.held_back, held_back):
            marks[suspect.node.id] = NodeQuarantine(reason=mark.reason, held_back=held_back)
    still = {suspect.node.id for suspect in suspects}
    marks.update((node.id, None) for node in nodes if node.quarantine is not None and node.id not in still)


def _is_same_kind(old: str, new: str) -> bool:
    """Whether two values of `held_back` differ at most in the figures of a pool's limit."""
    without_figures = ("", "observing only")
    if old in without_figures or new in without_figures:
        return old == new
    return True


def _suspects(nodes: list[Node], blames: Blames, config: QuarantineConfig) -> list[_Suspect]:
    """The nodes whose scores are high enough to get a mark, or to keep one."""
    found = []
    for node in nodes:
        against = blames.get(node.id)
        if not against:
            continue
        score = sum(blame.weight for blame in against)
        if node.quarantine is not None:
            suspicious = score >= LEAVE * config.jobs
        else:
            distinct = sum(blame.weight >= WEIGHT_MIN for blame in against)
            suspicious = node.serving and distinct >= config.jobs and score >= ENTER * config.jobs
        if suspicious:
            found.append(_Suspect(node, score, against))
    return found


def without_jobs(mark: NodeQuarantine) -> NodeQuarantine:
    """The mark with a reason that only counts the jobs."""
    return NodeQuarantine(reason=mark.reason.partition(": ")[0], held_back=mark.held_back)


def _reason(suspect: _Suspect, now_ns: int) -> str:
    """Which jobs failed there, how often, and since when."""
    telling = [blame for blame in suspect.blames if blame.weight >= WEIGHT_MIN]
    count = sum(blame.tally.count for blame in telling)
    since_s = max(0, now_ns - min(blame.tally.first_ns for blame in telling)) // NS_PER_S
    span = f"{since_s} s" if since_s < 120 else f"{since_s // 60} min"
    named = ", ".join(f"{blame.job[1]} {blame.tally.count}x" for blame in telling[:_NAMED])
    more = f" and {len(telling) - _NAMED} more" if len(telling) > _NAMED else ""
    return f"{count} allocations of {len(telling)} jobs failed there within {span}: {named}{more}"
