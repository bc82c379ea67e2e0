"""Subscriptions: routing by topic drops nothing that a handler would read."""

from collections.abc import Callable
from typing import Any

import pytest

from daemon.server.controllers.subscriptions import (
    ChangeRouter,
    Subscription,
    on_allocs,
    on_deployments,
    on_evals,
    on_every_entry,
    on_jobs,
    on_keys,
    on_nodes,
    on_topic,
)
from daemon.server.leader import Leader
from daemon.state.changes import Changes
from daemon.state.state import State
from tests.support.serverkit import Kit, make_job


def entry(*topics: str) -> Changes:
    changes = Changes(1, 1)
    changes.tables = topics
    return changes


@pytest.mark.parametrize(
    ("subscribe", "field"),
    [
        (on_allocs, "allocs"),
        (on_deployments, "deployments"),
        (on_evals, "evals"),
        (on_jobs, "jobs"),
        (on_nodes, "nodes"),
    ],
)
async def test_a_handler_gets_all_rows_that_real_entries_change(
    kit: Kit, monkeypatch: pytest.MonkeyPatch, subscribe: Callable[..., Subscription], field: str
) -> None:
    entries: list[Changes] = []
    received: list[Any] = []
    router = ChangeRouter([subscribe(received.extend), on_every_entry(entries.append)])
    observe = Leader.observe

    def observe_and_dispatch(leader: Leader, changes: Changes) -> None:
        observe(leader, changes)
        router.dispatch(changes)

    monkeypatch.setattr(Leader, "observe", observe_and_dispatch)

    await kit.node()
    await kit.run_and_settle(make_job())
    await kit.purge("web")

    assert received
    assert received == [pair for changes in entries for pair in getattr(changes, field)]


def test_keys_arrive_under_the_topic_of_their_table() -> None:
    names: list[str] = []
    changes = entry("alerts")
    changes.rows = {"notifiers": ["chat"], "silences": ["web"]}
    ChangeRouter([on_keys(State().table("notifiers"), names.extend)]).dispatch(changes)
    assert names == ["chat"]


def test_only_matching_handlers_run_in_the_order_of_their_subscriptions() -> None:
    calls: list[str] = []
    router = ChangeRouter(
        [
            on_topic("settings", lambda: calls.append("settings")),
            on_every_entry(lambda _: calls.append("entry")),
            on_nodes(lambda _: calls.append("nodes")),
            on_jobs(lambda _: calls.append("jobs")),
        ]
    )
    router.dispatch(entry("jobs", "settings"))
    assert calls == ["settings", "entry", "jobs"]

    calls.clear()
    router.dispatch(entry())
    assert calls == ["entry"]


def test_an_unknown_topic_is_refused() -> None:
    with pytest.raises(ValueError, match="there is no topic 'notifiers'"):
        on_topic("notifiers", lambda: None)
