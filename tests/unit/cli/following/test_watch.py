"""Lines about allocations and evaluations."""

from types import SimpleNamespace

import msgspec
import pytest

from daemon.api.allocs import ALLOC_LIST, AllocListResponse, EvalResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.following.watch import LINES_MAX, AllocWatch, EvalWatch
from daemon.cli.terminal import console
from daemon.model.scheduling.metrics import AllocMetric, NearestMiss
from daemon.model.tasks import TaskEvent
from tests.support.cli.records import EVAL, NOW_NS, S, crashing, make_alloc, make_eval, running


def test_allocations_are_said_once_and_when_they_change() -> None:
    watch = AllocWatch()
    assert [line.text for line in watch.step([make_alloc()])] == [
        'Allocation "8a1f0000" created: node "3c9e0000", group "front", on node-1'
    ]
    assert watch.step([make_alloc()]) == []
    assert [line.text for line in watch.step([running(client_description="2 tasks run")])] == [
        'Allocation "8a1f0000" status changed: "pending" -> "running" (2 tasks run)'
    ]


def test_a_restart_is_said_with_its_cause_and_when_the_task_starts_again() -> None:
    watch = AllocWatch()
    watch.adopt([running()])
    again = TaskEvent(
        type="Restarting", time_ns=NOW_NS, display_message="Restart within policy; starts again in 17s"
    )
    ended = crashing()
    state = ended.task_states["server"]
    told = msgspec.structs.replace(state, events=(*state.events, again))
    alloc = msgspec.structs.replace(ended, task_states={"server": told})
    assert [line.text for line in watch.step([alloc])] == [
        'Task "server" of allocation "8a1f0000" has terminated: Exit Code: 3. Restart within policy; '
        "starts again in 17s",
        "  | no such table",
    ]
    assert watch.step([alloc]) == []
    assert len(watch.step([crashing(restarts=2)])) == 1, "its words are shown once"


def test_adopted_allocations_are_not_announced() -> None:
    watch = AllocWatch()
    watch.adopt([make_alloc()])
    assert watch.step([make_alloc()]) == []


def test_a_crowd_is_counted_not_listed() -> None:
    watch = AllocWatch()
    crowd = [make_alloc(id=f"{number:08d}") for number in range(LINES_MAX + 500)]
    lines = watch.step(crowd)
    assert len(lines) == LINES_MAX + 1
    assert lines[-1].text == "... and 500 more allocations changed"
    assert watch.step(crowd) == []


def test_an_evaluation_from_pending_to_complete() -> None:
    watch = EvalWatch(EVAL)
    first = watch.step(EvalResponse(evaluation=make_eval(status="pending")), [])
    assert [line.text for line in first] == ['Evaluation triggered by job "web"']
    assert watch.ended is None
    second = watch.step(EvalResponse(evaluation=make_eval()), [make_alloc()])
    assert [line.text for line in second] == [
        'Allocation "8a1f0000" created: node "3c9e0000", group "front", on node-1',
        'Evaluation status changed: "pending" -> "complete"',
        'Evaluation "5f3a0000" finished with status "complete"',
    ]
    assert watch.ended is not None


def test_placement_failures_are_explained() -> None:
    metric = AllocMetric(
        nodes_evaluated=3,
        constraint_filtered={"${attr.cpu.arch} = arm64": 2},
        nodes_exhausted=1,
        dimension_exhausted={"memory": 1},
        coalesced_failures=1,
        nearest_miss=NearestMiss(node_name="node-1", lacks=("memory: has 100 MB, needs 900 MB",)),
        suggestions=("memory were at most 100 MB",),
    )
    each = make_eval(failed_tg_allocs={"front": metric}, blocked_eval="77aa0000-0000")
    lines = EvalWatch(EVAL).step(EvalResponse(evaluation=each), [])
    assert [line.text for line in lines][1:] == [
        'Evaluation "5f3a0000" finished with status "complete" but failed to place all allocations:',
        '    Task Group "front" (failed to place 2 allocations):',
        '      * Constraint "${attr.cpu.arch} = arm64": 2 nodes excluded by filter',
        "      * Resources exhausted on 1 node",
        '      * Dimension "memory" exhausted on 1 node',
        "      * Closest match: node node-1: memory: has 100 MB, needs 900 MB",
        "      * Suggestion: memory were at most 100 MB",
        'Evaluation "77aa0000" waiting for additional capacity to place the remainder',
    ]


def test_a_failed_evaluation_says_why() -> None:
    each = make_eval(status="failed", status_description="no worker has finished it 3 times")
    lines = EvalWatch(EVAL).step(EvalResponse(evaluation=each), [])
    assert lines[-1].text == (
        'Evaluation "5f3a0000" finished with status "failed": no worker has finished it 3 times'
    )


def test_a_question_that_waits_for_news_is_not_called_late_before_its_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    delays: list[float] = []

    def timer(delay_s: float, _show: object) -> SimpleNamespace:
        delays.append(delay_s)
        return SimpleNamespace(start=lambda: None, cancel=lambda: None)

    monkeypatch.setattr(console, "_is_terminal", lambda _stream: True)
    monkeypatch.setattr(console.threading, "Timer", timer)
    agent = SimpleNamespace(begin=lambda *_, **__: AllocListResponse)
    session = Session(agent, Settings(), console.Console())  # type: ignore[arg-type]
    session.call(ALLOC_LIST)
    session.call(ALLOC_LIST, max_query_time_ns=3 * S)
    assert delays == [console.PATIENCE_S, 3 + console.PATIENCE_S]
