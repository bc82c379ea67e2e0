"""Task states as a row keeps them: small, whole, and readable for ever."""

import zlib

from hypothesis import given
from hypothesis import strategies as st

from daemon.model.base import encode
from daemon.model.enums import TaskStateName
from daemon.model.tasks import TaskEvent, TaskState
from daemon.node.runner import task_events
from daemon.state.allocs import task_packing
from daemon.state.allocs.task_packing import pack_states, unpack_states

NOW_NS = 1_797_499_522_123_456_789

events = st.builds(
    TaskEvent,
    type=st.text(),
    time_ns=st.integers(0, 2**63 - 1),
    message=st.text(),
    details=st.dictionaries(st.text(), st.text(), max_size=3),
    exit_code=st.integers(-1, 255),
)
states = st.builds(
    TaskState,
    state=st.sampled_from(TaskStateName),
    restarts=st.integers(0, 99),
    events=st.lists(events, max_size=10).map(tuple),
)


@given(st.dictionaries(st.text(), states, max_size=3))
def test_any_states_come_back_whole(found):
    assert unpack_states(pack_states(found)) == found


def test_a_running_task_takes_few_bytes():
    """Millions of them are kept; the words of the nodes are in the dictionary."""
    said = (
        task_events.received(NOW_NS),
        task_events.setup(NOW_NS + 5_000_000),
        task_events.started(NOW_NS + 9_000_000),
    )
    state = TaskState(state=TaskStateName.RUNNING, started_at_ns=NOW_NS + 9_000_000, events=said)
    assert len(pack_states({"web": state})) < 50


def test_the_dictionary_never_changes():
    """What was stored with it could not be read with another."""
    assert zlib.crc32(task_packing._USUAL) == 3140593130


def test_states_that_were_stored_before_there_was_a_dictionary():
    stored = encode(
        {"web": ["running", False, 2, 0, 7, 0, [["Started", 7, "", "Task started", {}, 0, 0, False]]]}
    )
    event = TaskEvent(type="Started", time_ns=7, display_message="Task started")
    state = TaskState(state=TaskStateName.RUNNING, restarts=2, started_at_ns=7, events=(event,))
    assert unpack_states(stored) == {"web": state}
