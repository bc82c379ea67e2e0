"""The counts that every screen shows. Pure.

Theory: each table is counted again only after it has changed. The counting is a generator, so that the caller can do
other work in between.
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from functools import cache, partial
from operator import attrgetter
from typing import Any

from daemon.api.rights import Rights
from daemon.api.views import Overview
from daemon.health.index import HealthIndex
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.summary import JobSummary
from daemon.server.views.tables import TABLES, Row, node_status
from daemon.state.state import State

#: objects that are counted between two chances for other work.
AT_ONCE = 256
#: what depends on the time is read again this often, even if the state has not changed.
FRESH_NS = 10 * NS_PER_S
_HEALTH = TABLES["jobs"].columns.index("status")
_STATUSES = ("running", "pending", "failed", "lost", "unknown", "complete", "queued")
_NUMBERS = attrgetter("running", "starting", *_STATUSES[2:])
#: the health of a job may need a look at each of its allocations.
_JOBS_AT_ONCE = 10


class Counts:
    """The counts of what callers with these rights may read."""

    def __init__(self, state: State, health: HealthIndex, rights: Rights) -> None:
        self._health = health
        self._state = state
        self._rights = rights
        self._known: dict[str, tuple[object, dict[str, int]]] = {}

    def read(self, now_ns: int, jobs: Sequence[Row] | None = None) -> Generator[None, None, Overview]:
        """The counts now. `jobs`: the rows of all jobs, if the caller has them; their health is costly to compute."""
        state = self._state

        def health(job: Job) -> str:
            return self._health.of(job).health.value

        if jobs is not None:
            healths = dict(Counter(row[_HEALTH] for row in jobs))
        else:
            # the health of a job follows from several tables, and from the time
            version = state.index, now_ns // FRESH_NS
            healths = yield from self._counted(
                "jobs", "list-jobs", state.jobs, _by(health), version, _JOBS_AT_ONCE
            )
        by_status = _by(attrgetter("status"))
        return Overview(
            jobs=healths,
            nodes=(yield from self._counted("nodes", "node:read", state.nodes, _by(node_status))),
            allocs=(yield from self._counted("allocs", "read-job", self._summaries, _of_summaries)),
            evals=(yield from self._counted("evals", "read-job", state.evals, by_status)),
            deployments=(yield from self._counted("deployments", "read-job", state.deployments, by_status)),
        )

    def _counted[T](
        self,
        table: str,
        capability: str,
        objects: Callable[[], Iterable[T]],
        count: Callable[[list[T]], Mapping[str, int]],
        version: object = None,
        at_once: int = AT_ONCE,
    ) -> Generator[None, None, dict[str, int]]:
        index = version or self._state.table_index(table)
        known = self._known.get(table)
        if known is None or known[0] != index:
            found: Counter[str] = Counter()
            everything, may_read = list(objects()), cache(partial(self._rights.has, capability))
            for at in range(0, len(everything), at_once):
                part = everything[at : at + at_once]
                found.update(count([each for each in part if may_read(getattr(each, "namespace", ""))]))
                yield
            known = self._known[table] = (
                index,
                {str(word): number for word, number in found.items() if number},
            )
        return known[1]

    def _summaries(self) -> Iterable[JobSummary]:
        """Allocations are counted by the summaries of their jobs, which also count what was collected since."""
        return (summary for _, _, summary in self._state.jobs_from(("", ""), children=True))


def _by(status: Callable[[Any], str]) -> Callable[[list[Any]], Mapping[str, int]]:
    return lambda objects: Counter(map(status, objects))


def _of_summaries(summaries: list[JobSummary]) -> Mapping[str, int]:
    numbers = [_NUMBERS(group) for summary in summaries for group in summary.summary.values()]
    return dict(zip(_STATUSES, map(sum, zip(*numbers, strict=True)), strict=False))
