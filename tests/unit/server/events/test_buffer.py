"""The ring of changes: bounded by entries and by rows; who has fallen out of it is told."""

import pytest

from daemon.model.alloc import AllocBlock
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.tasks import TaskState
from daemon.server.events.buffer import ChangeBuffer
from daemon.server.events.topics import Topics, events_of
from daemon.state.allocs.task_packing import pack_states
from daemon.state.changes import Changes
from daemon.state.commands import AllocClientUpdate, ClientUpdate
from tests.support.state_factory import World, block, evaluation, plan, stop, uid


def entry(index: int, rows: int) -> Changes:
    changes = Changes(index, index)
    changes.tables = ("evals",)
    changes.evals = [(None, evaluation(number)) for number in range(rows)]
    return changes


def indexes(ring: ChangeBuffer) -> list[int]:
    return [changes.index for changes in ring.since(0)]


def test_the_oldest_go_when_there_are_too_many_entries() -> None:
    ring = ChangeBuffer(size=3, rows=100)
    for index in range(1, 6):
        ring.observe(entry(index, 1))
    assert indexes(ring) == [3, 4, 5]


def test_the_oldest_go_when_there_are_too_many_rows() -> None:
    ring = ChangeBuffer(size=100, rows=10)
    for index in range(1, 6):
        ring.observe(entry(index, 4))
    assert indexes(ring) == [4, 5]


def test_the_newest_stays_however_large_it_is() -> None:
    ring = ChangeBuffer(size=100, rows=10)
    ring.observe(entry(1, 4))
    ring.observe(entry(2, 50))
    assert indexes(ring) == [2]


def test_a_reader_behind_what_has_left_is_told_and_others_are_not() -> None:
    ring = ChangeBuffer(size=2, rows=100)
    for index in (1, 2, 5, 9):
        ring.observe(entry(index, 1))
    assert [ring.lost(index) for index in (0, 1, 2, 5, 9)] == [False, True, False, False, False]
    ring.observe(Changes(20, 20, reset=True))
    assert not ring.lost(1) and indexes(ring) == []


def test_events_of_allocations_tell_what_their_tasks_do() -> None:
    """Also those about something else: whoever keeps the last event of each knows all."""
    world = World()
    on, of = world.node(1), world.job()
    world.apply(plan(of, blocks=(block([0], [on], of),)))
    running = {"web": TaskState(state=TaskStateName.RUNNING, restarts=2)}
    update = ClientUpdate(
        alloc_id=uid(0, 3), client_status=ClientStatus.RUNNING, task_states=pack_states(running)
    )
    report = world.apply(AllocClientUpdate(time_ns=1, node_id=on.id, updates=(update,)))
    stopped = world.apply(plan(of, stops=(stop(uid(0, 3), on),)))
    for changes in (report, stopped):
        [event] = [event for event in events_of(changes) if event.topic == "Allocation"]
        assert event.payload["Allocation"]["TaskStates"]["web"]["Restarts"] == 2


def test_an_event_that_nobody_asked_for_is_not_made(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    on, of = world.node(1), world.job()
    placed = world.apply(plan(of, blocks=(block([0, 1], [on, on], of),)))
    made: list[int] = []
    real = AllocBlock.row
    monkeypatch.setattr(AllocBlock, "row", lambda self, row: made.append(row) or real(self, row))
    assert list(events_of(placed, Topics(("Evaluation:x", "Node")))) == []
    assert made == []
    [event] = events_of(placed, Topics((f"Allocation:{uid(1, 3)}",)))
    assert (event.key, made) == (uid(1, 3), [1])


@pytest.mark.parametrize(
    ("asked", "wanted"),
    [((), True), (("*",), True), (("*:web",), True), (("Job",), True), (("Job:*",), True), (("Job:web",), True),
     (("Job:other",), False), (("Node", "Allocation:web"), False)],
)  # fmt: skip
def test_topics_are_asked_for_by_name_and_key(asked: tuple[str, ...], wanted: bool) -> None:
    topics = Topics(asked)
    assert (topics.has("Job") and topics.want("Job", "web")) is wanted
