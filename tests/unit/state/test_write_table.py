"""What a client wrote takes effect once, and never after what the same client wrote later."""

import pytest

from daemon.model.errors import Conflict
from daemon.model.write import WriteId, Written
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRegister
from daemon.state.state import State
from daemon.state.write_table import Repeated, WriteTable
from tests.support.state_factory import World, evaluation, job


def register(mark, writer="aa01", number=1, since=0, **changes):
    write_id = WriteId(writer=writer, number=number, since=since)
    made = job("web", meta={"mark": mark})
    return JobRegister(time_ns=1, job=made, evaluation=evaluation(1), write_id=write_id, **changes)


def mark(world):
    return world.state.job("default", "web").meta["mark"]


def test_a_late_copy_undoes_nothing_and_knows_the_first_answer():
    world = World()
    first = world.apply(register("A"))
    world.apply(register("B", writer="bb01"))
    copy = world.apply(register("A"))
    assert mark(world) == "B" and copy.empty
    assert isinstance(copy.result, Repeated)
    told = copy.result.first
    assert told.index == first.index and isinstance(first.result, JobRegistered)
    assert told.answer["eval_id"] == first.result.eval_id
    assert told.answer["job_modify_index"] == first.result.job_modify_index


def test_what_a_client_wrote_before_its_last_write_comes_too_late():
    world = World()
    world.apply(register("new", number=2))
    late = world.apply(register("old", number=1))
    assert isinstance(late.result, Conflict) and not isinstance(late.result, Repeated)
    assert mark(world) == "new"


def test_a_refusal_is_an_answer_too():
    """The job could be registered by now; but the client was told that it was not."""
    world = World()
    refused = world.apply(register("A", enforce_index=77))
    assert isinstance(refused.result, Conflict)
    copy = world.apply(register("A"))
    assert isinstance(copy.result, Repeated) and copy.result.first.refused[0] == "conflict"
    assert world.state.job("default", "web") is None


def test_who_is_forgotten_is_refused_and_who_is_new_is_not():
    table = WriteTable(limit=2)
    for index, writer in enumerate(("aa", "bb", "cc"), 10):
        table.put(Written(writer=writer, number=1, index=index))
    assert table.forgotten == 10 and len(table.rows) == 2
    assert isinstance(table.fault(WriteId(writer="aa", number=1, since=9)), Conflict)
    assert table.fault(WriteId(writer="new", number=1, since=10)) is None
    assert table.fault(WriteId(writer="new", number=1)) is None
    # who writes again is remembered longest
    table.put(Written(writer="bb", number=2, index=13))
    table.put(Written(writer="dd", number=1, index=14))
    assert table.rows.get("bb") is not None and table.rows.get("cc") is None


def test_a_snapshot_keeps_them():
    world = World()
    world.apply(register("A"))
    world.apply(register("B", writer="bb01"))
    again = World(State.restore(world.state.snapshot().pieces()))
    assert isinstance(again.apply(register("A")).result, Repeated)
    assert mark(again) == "B"


@pytest.mark.parametrize("restored", [False, True])
def test_the_same_writers_are_forgotten_after_a_restart(restored):
    """Otherwise servers would differ in what they take."""
    world = World()
    for number in range(40):
        world.apply(register("A", writer=f"{number * 7 % 40:02d}"))
    state = State.restore(world.state.snapshot().pieces()) if restored else world.state
    assert list(state.writes._by_age) == [f"{number * 7 % 40:02d}" for number in range(40)]
