"""What `node drain` says while it follows."""

import msgspec
import pytest

from daemon.cli.following.drain_watch import DrainWatch, deadline_words
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DesiredStatus
from daemon.model.node import DrainMetadata, DrainStrategy, Node

NOW = 10**18
DRAIN = DrainStrategy(deadline_ns=60 * NS_PER_S, started_at_ns=NOW, force_deadline_ns=NOW + 60 * NS_PER_S)
NODE = Node(id="3c9e0000-0000-4000-8000-000000000001", drain_strategy=DRAIN)
ALLOC = Allocation(
    id="aaaa0000-0000-4000-8000-000000000001", name="web.g[0]", job_id="web", task_group="g", node_id=NODE.id,
    client_status=ClientStatus.RUNNING,
)  # fmt: skip
MARKED = msgspec.structs.replace(ALLOC, desired_transition=DesiredTransition(migrate=True))
STOPPING = msgspec.structs.replace(MARKED, desired_status=DesiredStatus.STOP)
GONE = msgspec.structs.replace(STOPPING, client_status=ClientStatus.COMPLETE)


def ended(status: str) -> Node:
    last = DrainMetadata(started_at_ns=NOW, updated_at_ns=NOW, status=status)
    return msgspec.structs.replace(NODE, drain_strategy=None, last_drain=last)


def texts(watch: DrainWatch, node: Node, *allocs: Allocation, after_s: int = 0) -> list[str]:
    return [line.text for line in watch.step(node, allocs, NOW + after_s * NS_PER_S)]


def test_the_story_of_a_drain() -> None:
    watch = DrainWatch()
    assert texts(watch, NODE, ALLOC) == [
        'Node "3c9e0000" is draining; the deadline is in 1m',
        '1 allocation left; not moved yet: 1 of "web"; the deadline is in 1m',
    ]
    assert texts(watch, NODE, ALLOC, after_s=1) == []
    assert texts(watch, NODE, MARKED, after_s=2) == ['Alloc "aaaa0000" (web.g[0]) marked for migration']
    assert texts(watch, NODE, STOPPING, after_s=3) == ['Alloc "aaaa0000" (web.g[0]) draining']
    assert texts(watch, ended("complete"), STOPPING, after_s=4) == ['Drain complete for node "3c9e0000"']
    assert watch.drained and not watch.empty
    assert texts(watch, ended("complete"), GONE, after_s=5) == [
        'Alloc "aaaa0000" (web.g[0]) status running -> complete'
    ]
    assert watch.empty and watch.outcome == "complete"


def test_what_is_waited_for_is_said_again_after_half_a_minute() -> None:
    watch = DrainWatch()
    texts(watch, NODE, ALLOC)
    assert texts(watch, NODE, ALLOC, after_s=29) == []
    [line] = texts(watch, NODE, ALLOC, after_s=30)
    assert "1 allocation left" in line and "30s" in line


def test_what_has_nowhere_to_go_is_said_soon() -> None:
    watch = DrainWatch()
    texts(watch, NODE, MARKED)
    assert texts(watch, NODE, MARKED, after_s=4) == []
    _, line = texts(watch, NODE, MARKED, after_s=5)
    assert (
        'No other node can run 1 of "web"' in line
        and "encamp job why web" in line
        and "until the deadline" in line
    )
    assert texts(watch, NODE, MARKED, after_s=6) == []


def test_a_drain_that_moves_volumes_also_names_what_stays() -> None:
    node = Node(id=NODE.id, drain_strategy=msgspec.structs.replace(DRAIN, move_volumes=True))
    watch = DrainWatch()
    texts(watch, node, MARKED)
    _, line = texts(watch, node, MARKED, after_s=5)
    assert '1 of "web"' in line and "encamp job why web" in line


def test_a_change_of_the_drain_is_said_and_a_canceled_one_waits_for_nothing_it_left_alone() -> None:
    watch = DrainWatch()
    texts(watch, NODE, ALLOC)
    forced = msgspec.structs.replace(NODE, drain_strategy=DrainStrategy(deadline_ns=-1))
    assert texts(watch, forced, ALLOC) == [
        'Node "3c9e0000" drain updated: all allocations must stop immediately'
    ]
    assert texts(watch, ended("canceled"), ALLOC) == ['The drain of node "3c9e0000" was canceled']
    assert watch.empty and watch.outcome == "canceled"


def test_many_changes_are_counted_not_listed() -> None:
    watch = DrainWatch()
    many = [msgspec.structs.replace(MARKED, id=f"{n:08x}-0000-4000-8000-000000000001") for n in range(100)]
    assert "... and 70 more allocations changed" in texts(watch, NODE, *many)


@pytest.mark.parametrize(
    ("drain", "words"),
    [
        (DRAIN, "the deadline is in 1m"),
        (DrainStrategy(), "without deadline"),
        (DrainStrategy(deadline_ns=-1), "all allocations must stop immediately"),
        (DrainStrategy(deadline_ns=1, force_deadline_ns=NOW), "the deadline has passed"),
    ],
)
def test_deadlines_in_words(drain: DrainStrategy, words: str) -> None:
    assert deadline_words(drain, NOW) == words


def test_a_drain_that_outlasts_its_allocations_says_what_it_waits_for():
    watch = DrainWatch()
    replaced = msgspec.structs.replace(GONE, next_allocation="bbbb")
    texts(watch, NODE, STOPPING)
    assert len(texts(watch, NODE, replaced, after_s=40)) == 1, "most drains end in the next moment"
    [line] = texts(watch, NODE, replaced, after_s=46)
    assert "Keep the machine running" in line
    assert texts(watch, NODE, replaced, after_s=47) == []


def test_a_replacement_that_starts_first_is_not_a_lack_of_room() -> None:
    watch = DrainWatch(is_replaced=lambda _: True)
    texts(watch, NODE, MARKED)
    assert texts(watch, NODE, MARKED, after_s=6)[1:] == [
        "Waiting for a healthy replacement (start-first): web.g[0]"
    ]
