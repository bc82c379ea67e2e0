"""The counts that every screen shows. Pure.

Theory: each table is counted again only after it has changed. The counting is a generator, so that the caller can do
other work in between.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Sequence
from functools import cache, partial
from operator import attrgetter
from typing import TypeVar

from daemon.api.rights import Rights
from daemon.api.views import Overview
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.summary import JobSummary
from daemon.server.job_health import counts_of, health_of
from daemon.server.views.tables import TABLES, Row, node_status
from daemon.state.state import State

T = TypeVar("T")

#: objects that are counted between two chances for other work.
AT_ONCE = 256
#: what depends on the time is read again this often, even if the state has not changed.
FRESH_NS = 10 * NS_PER_S
_HEALTH = TABLES["jobs"].columns.index("status")
_STATUSES = ("running", "pending", "failed", "lost", "unknown", "complete", "queued")
_NUMBERS = attrgetter("running", "starting", *_STATUSES[2:])


class Counts:
    """The counts of what callers with these rights may read."""

    def __init__(self, state: State, rights: Rights) -> None:
        self._state = state
        self._rights = rights
        self._known: dict[str, tuple[object, dict[str, int]]] = {}

    def read(self, now_ns: int, jobs: Sequence[Row] | None = None) -> Generator[None, None, Overview]:
        """The counts now. `jobs`: the rows of all jobs, if the caller has them; their health is costly to compute."""
        state = self._state

        def health(job: Job) -> dict[str, int]:
            return {health_of(state, job, counts_of(state, job, state.summary(*job.key), now_ns)).value: 1}

        return Overview(
            nodes=(
                yield from self._counted(
                    "nodes", "node:read", state.nodes, lambda node: {node_status(node): 1}
                )
            ),
            # the health of a job follows from several tables, and from the time
            jobs=dict(Counter(row[_HEALTH] for row in jobs))
            if jobs is not None
            else (
                yield from self._counted(
                    "jobs", "list-jobs", state.jobs, health, (state.index, now_ns // FRESH_NS)
                )
            ),
            allocs=(yield from self._counted("allocs", "read-job", self._summaries, _of_summary)),
            evals=(
                yield from self._counted(
                    "evals", "read-job", state.evals, lambda each: {each.status.value: 1}
                )
            ),
            deployments=(
                yield from self._counted(
                    "deployments", "read-job", state.deployments, lambda each: {each.status.value: 1}
                )
            ),
        )

    def _counted(
        self,
        table: str,
        capability: str,
        objects: Callable[[], Iterable[T]],
        count: Callable[[T], dict[str, int]],
        version: object = None,
    ) -> Generator[None, None, dict[str, int]]:
        index = version or self._state.table_index(table)
        known = self._known.get(table)
        if known is None or known[0] != index:
            found: Counter[str] = Counter()
            may_read = cache(partial(self._rights.has, capability))
            for at, each in enumerate(list(objects())):
                if may_read(getattr(each, "namespace", "")):
                    for status, number in count(each).items():
                        found[status] += number
                if at % AT_ONCE == 0:
                    yield
            known = self._known[table] = index, {status: number for status, number in found.items() if number}
        return known[1]

    def _summaries(self) -> Iterable[JobSummary]:
        """Allocations are counted by the summaries of their jobs, which also count what was collected since."""
        return (summary for _, _, summary in self._state.jobs_from(("", ""), children=True))


def _of_summary(summary: JobSummary) -> dict[str, int]:
    found: dict[str, int] = {}
    for group in summary.summary.values():
        for status, number in zip(_STATUSES, _NUMBERS(group), strict=True):
            if number:
                found[status] = found.get(status, 0) + number
    return found
