"""Subscriptions: how the changes of a log entry reach the controllers. Pure.

Theory: most entries concern few controllers, so they are routed by topic. A handler does not get the whole entry, but
only the part to which it has subscribed, and that part determines the topic. So no handler can read changes that the
routing would keep from it. One that needs the whole entry gets every entry.

Handlers run synchronously after an entry was applied, so the state's `index` and `time_ns` are those of the entry.
Several tables share a topic, so a handler may be called with no rows or keys.
"""

from collections.abc import Callable, Sequence
from operator import attrgetter, methodcaller
from typing import Any, NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.changes import Changes
from daemon.state.table import Table
from daemon.state.tables import TOPICS

#: (before, after) for each changed row. A new row has no `before`, and a removed one no `after`.
type Changed[Row] = Sequence[tuple[Row | None, Row | None]]

_Selector = Callable[[Changes], Any]
_Handler = Callable[[Any], None]
_ANY_TOPIC = "*"


class Subscription(NamedTuple):
    """A handler, and the part of an entry that it gets. Create one with an `on_` function."""

    topic: str
    select: _Selector
    handler: _Handler


def on_allocs(handler: Callable[[Changed[Allocation]], None]) -> Subscription:
    """Subscribe to changed allocations. Those that are placed as a block are not listed until they change."""
    return _on_rows("allocs", handler)


def on_deployments(handler: Callable[[Changed[Deployment]], None]) -> Subscription:
    return _on_rows("deployments", handler)


def on_evals(handler: Callable[[Changed[Evaluation]], None]) -> Subscription:
    return _on_rows("evals", handler)


def on_jobs(handler: Callable[[Changed[Job]], None]) -> Subscription:
    return _on_rows("jobs", handler)


def on_nodes(handler: Callable[[Changed[Node]], None]) -> Subscription:
    return _on_rows("nodes", handler)


def _on_rows[Row](topic: str, handler: Callable[[Changed[Row]], None]) -> Subscription:
    """Subscribe to a list of rows in `Changes`, each of which is named after its topic."""
    return Subscription(topic, attrgetter(topic), handler)


def on_keys[Key](table: Table[Key, Any], handler: Callable[[Sequence[Key]], None]) -> Subscription:
    """Subscribe to the written and removed keys of a table that is reported in `Changes.rows`."""
    return Subscription(table.topic, methodcaller("keys_of", table.name), handler)


def on_topic(topic: str, handler: Callable[[], None]) -> Subscription:
    """Subscribe to the mere fact that something in a topic has changed. Raises: ValueError."""
    if topic not in TOPICS:
        raise ValueError(f"there is no topic {topic!r}; the topics are {', '.join(TOPICS)}")
    return Subscription(topic, attrgetter("tables"), lambda _tables: handler())


def on_every_entry(handler: Callable[[Changes], None]) -> Subscription:
    """Subscribe to whole entries. This costs time for every entry of the log."""
    return Subscription(_ANY_TOPIC, lambda changes: changes, handler)


class ChangeRouter:
    """Calls the handlers that an entry concerns, in the order of their subscriptions."""

    def __init__(self, subscriptions: Sequence[Subscription]) -> None:
        self._subscriptions = subscriptions
        #: a cache: entries have few different combinations of topics.
        self._by_topics: dict[tuple[str, ...], list[tuple[_Selector, _Handler]]] = {}

    def dispatch(self, changes: Changes) -> None:
        topics = changes.tables
        matching = self._by_topics.get(topics)
        if matching is None:
            matching = [
                (each.select, each.handler)
                for each in self._subscriptions
                if each.topic in (_ANY_TOPIC, *topics)
            ]
            self._by_topics[topics] = matching
        for select, handler in matching:
            handler(select(changes))
