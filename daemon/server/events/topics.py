"""Events of the event stream: what a log entry changed, in the form that readers get. Pure.

Theory: a busy entry has thousands of rows, and most readers want few of them. So an event is created only after a check
that the reader wants it.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import Wire, to_plain
from daemon.model.job import Job
from daemon.model.node import Node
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


class _Topic(NamedTuple):
    """The list in `Changes` that has the rows of a topic, and the types of their events."""

    rows: str
    created: str
    updated: str
    removed: str


#: in the order in which the events of an entry are sent.
_TOPICS = {
    "Job": _Topic("jobs", "JobRegistered", "JobRegistered", "JobDeregistered"),
    "Evaluation": _Topic("evals", "EvaluationUpdated", "EvaluationUpdated", "EvaluationCollected"),
    "Node": _Topic("nodes", "NodeRegistration", "NodeEvent", "NodeDeregistration"),
    "Deployment": _Topic(
        "deployments", "DeploymentStatusUpdate", "DeploymentStatusUpdate", "DeploymentCollected"
    ),
    "Allocation": _Topic("allocs", "AllocationCreated", "AllocationUpdated", "AllocationUpdated"),
}


def events_of(
    changes: Changes,
    topics: Topics | None = None,
    calendar: Calendar | None = None,
    visible_job: Callable[[Job], Job] = lambda job: job,
) -> Iterator[StreamEvent]:
    """The wanted events of one entry. `calendar`: from the state that the entry changed."""
    topics = topics or Topics()
    for name in filter(topics.has, _TOPICS):
        for kind, row in _wanted_rows(changes, name, topics):
            visible = visible_job(row) if isinstance(row, Job) else _as_sent(row, changes)
            yield StreamEvent(
                topic=name,
                type=kind,
                key=row.id,
                namespace=getattr(row, "namespace", ""),
                index=changes.index,
                payload={name: to_plain(shown(visible, calendar or Calendar()))},
            )


def _wanted_rows(changes: Changes, name: str, topics: Topics) -> Iterator[tuple[str, Any]]:
    """The changed rows of one topic that the reader wants, each with the type of its event."""
    topic = _TOPICS[name]
    if name == "Allocation":
        for block in changes.blocks:
            for number in range(block.count):
                if topics.want(name, block.alloc_id(number)):
                    yield topic.created, block.row(number)
    for before, after in getattr(changes, topic.rows):
        row = after or before
        if row is None or not topics.want(name, row.id):
            continue
        if after is None or (isinstance(after, Job) and after.stop):
            yield topic.removed, row
        else:
            yield topic.created if before is None else topic.updated, row


def _as_sent(row: Any, changes: Changes) -> Any:
    """A node without its secret, and an allocation with the states of its tasks."""
    if isinstance(row, Node):
        return replace(row, secret_id="")
    if isinstance(row, Allocation) and (states := changes.task_states.get(row.id)):
        return replace(row, task_states=unpack_states(states))
    return row
