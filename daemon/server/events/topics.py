"""Events of the event stream: what a log entry changed, in the form that readers get. Pure.

Theory: a busy entry has thousands of rows, and most readers want few of them. So an event is created only after a check
that the reader wants it.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec

from daemon.model.base import Wire, to_plain
from daemon.model.job import Job
from daemon.server.time_of_day import shown
from daemon.state.allocs.task_packing import unpack_states
from daemon.state.calendar import Calendar
from daemon.state.changes import Changes


class StreamEvent(Wire, frozen=True, kw_only=True):
    """One event of the stream."""

    topic: str
    type: str
    key: str
    namespace: str = ""
    index: int = 0
    payload: dict[str, Any] = {}


class Topics:
    """The topics that a reader asks for, each as `Topic`, `Topic:key` or `*`; an empty list means all."""

    def __init__(self, asked: Iterable[str] = ()) -> None:
        #: topic -> its keys; "*" means all of them.
        self._keys: dict[str, set[str]] = {}
        for each in asked or ("*",):
            topic, _, key = each.partition(":")
            self._keys.setdefault(topic, set()).add(key or "*")

    def has(self, topic: str) -> bool:
        """True when the reader may want an event of the topic."""
        return topic in self._keys or "*" in self._keys

    def want(self, topic: str, key: str) -> bool:
        """True when the reader wants the events of this key."""
        return any(key in keys or "*" in keys for keys in map(self._keys.get, (topic, "*")) if keys)


def events_of(
    changes: Changes,
    topics: Topics | None = None,
    calendar: Calendar | None = None,
    visible_job: Callable[[Job], Job] = lambda job: job,
) -> Iterator[StreamEvent]:
    """The wanted events of one entry. `calendar`: from the state that the entry changed."""
    topics = topics or Topics()
    for topic, read in _TOPICS.items():
        if topics.has(topic):
            for kind, namespace, row in read(changes, lambda key, topic=topic: topics.want(topic, key)):
                visible = visible_job(row) if isinstance(row, Job) else row
                yield StreamEvent(
                    topic=topic,
                    type=kind,
                    key=row.id,
                    namespace=namespace,
                    index=changes.index,
                    payload={topic: to_plain(shown(visible, calendar or Calendar()))},
                )


Found = Iterator[tuple[str, str, Any]]


def _jobs(changes: Changes, wanted: Any) -> Found:
    for before, after in changes.jobs:
        job = after or before
        if job is not None and wanted(job.id):
            yield "JobDeregistered" if after is None or after.stop else "JobRegistered", job.namespace, job


def _evaluations(changes: Changes, wanted: Any) -> Found:
    for before, after in changes.evals:
        row = after or before
        if row is not None and wanted(row.id):
            yield "EvaluationUpdated" if after is not None else "EvaluationCollected", row.namespace, row


def _nodes(changes: Changes, wanted: Any) -> Found:
    for before, after in changes.nodes:
        node = after or before
        if node is not None and wanted(node.id):
            kind = "NodeRegistration" if before is None else "NodeEvent"
            clean = msgspec.structs.replace(node, secret_id="")
            yield kind if after is not None else "NodeDeregistration", "", clean


def _deployments(changes: Changes, wanted: Any) -> Found:
    for before, after in changes.deployments:
        row = after or before
        if row is not None and wanted(row.id):
            kind = "DeploymentStatusUpdate" if after is not None else "DeploymentCollected"
            yield kind, row.namespace, row


def _allocations(changes: Changes, wanted: Any) -> Found:
    for block in changes.blocks:
        for row in range(block.count):
            if wanted(block.alloc_id(row)):
                yield "AllocationCreated", block.namespace, block.row(row)
    for before, after in changes.allocs:
        alloc = after or before
        if alloc is not None and wanted(alloc.id):
            if states := changes.task_states.get(alloc.id):
                alloc = msgspec.structs.replace(alloc, task_states=unpack_states(states))
            yield "AllocationCreated" if before is None else "AllocationUpdated", alloc.namespace, alloc


#: in the order in which the events of an entry are sent.
_TOPICS = {
    "Job": _jobs,
    "Evaluation": _evaluations,
    "Node": _nodes,
    "Deployment": _deployments,
    "Allocation": _allocations,
}
