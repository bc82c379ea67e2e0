"""When the work of lost nodes is replaced: single failures at once, a mass loss at a steady pace."""

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.enums import NodeStatus
from daemon.model.node import Node
from daemon.server.controllers.mass_loss.rules import FEW, Losses, headroom, losses, per_minute, release_times
from tests.support.serverkit import make_node

NOW = 10_000 * NS_PER_S


def lost(number: int, ago_s: float, *, held: bool = False, released_ago_s: float | None = None) -> Node:
    at = NOW - int(ago_s * NS_PER_S)
    since = at if released_ago_s is None else NOW - int(released_ago_s * NS_PER_S)
    return replace(
        make_node(f"n{number}"),
        status=NodeStatus.DOWN,
        status_updated_at_ns=at,
        held=held,
        released_at_ns=0 if held else since,
    )


def up(count: int) -> list[Node]:
    return [make_node(f"n{1000 + number}", status=NodeStatus.READY) for number in range(count)]


def seconds(found: dict[str, int]) -> list[float]:
    """From now on."""
    return [round((due_ns - NOW) / NS_PER_S, 1) for due_ns in found.values()]


def test_in_a_small_cluster_single_failures_never_wait() -> None:
    for size in (1, 2, 3, 5):
        assert headroom(losses(up(size), NOW), 10) == FEW
    assert headroom(losses([*up(1), lost(1, 5.0), lost(2, 5.0)], NOW), 10) == 1


def test_a_share_of_the_nodes_is_replaced_at_once_and_counts_for_a_minute() -> None:
    assert headroom(losses(up(100), NOW), 10) == 10
    some = [lost(number, 59.0) for number in range(7)]
    assert headroom(losses([*up(93), *some], NOW), 10) == 3
    before = [lost(number, 60.0) for number in range(7)]
    assert headroom(losses([*up(100), *before], NOW), 10) == 10


def test_nobody_overtakes_those_that_wait() -> None:
    waiting = [lost(number, 90.0, held=True) for number in range(2)]
    assert headroom(losses([*up(98), *waiting], NOW), 10) == 0


def test_nodes_that_were_lost_long_ago_do_not_belong_to_the_region() -> None:
    ancient = [lost(number, 7200.0) for number in range(50)]
    found = losses([*up(20), *ancient, lost(60, 100.0), lost(61, 90.0, held=True)], NOW)
    assert (found.nodes, found.gone) == (22, 2)


def test_turns_come_evenly_and_never_more_than_the_share_within_a_minute() -> None:
    ids = tuple(f"n{number}" for number in range(25))
    found = Losses(nodes=100, gone=35, released=(NOW - 5 * NS_PER_S,) * 10, held=ids)
    due = release_times(found, 10, NOW)
    assert tuple(due) == ids
    assert seconds(due)[:3] == [55.0, 61.0, 67.0]
    times = [*found.released, *due.values()]
    for first, eleventh in zip(times, times[10:], strict=False):
        assert eleventh - first >= 60 * NS_PER_S
    assert seconds(due)[-1] < 4 * 60


def test_the_longest_lost_comes_first() -> None:
    found = losses([*up(50), lost(1, 70.0, held=True), lost(2, 80.0, held=True)], NOW)
    assert found.held == (lost(2, 0).id, lost(1, 0).id)


def test_a_quiet_time_gives_no_right_to_a_burst() -> None:
    """As after a restart of all servers, or when those that were released are back."""
    ids = tuple(f"n{number}" for number in range(20))
    due = release_times(Losses(nodes=100, gone=20, released=(), held=ids), 10, NOW)
    assert [at <= NOW for at in due.values()] == [True] + 19 * [False]


def test_a_large_cluster_releases_several_at_a_look() -> None:
    ids = tuple(f"n{number}" for number in range(5000))
    released = tuple(NOW - 61 * NS_PER_S + number for number in range(999)) + (NOW - NS_PER_S // 2,)
    due = release_times(Losses(nodes=10_000, gone=6000, released=released, held=ids), 10, NOW)
    assert sum(at <= NOW for at in due.values()) == 8


def test_without_a_limit_everything_is_due() -> None:
    found = Losses(nodes=10, gone=8, released=(NOW,) * 3, held=("a", "b"))
    assert release_times(found, 0, NOW) == {"a": NOW, "b": NOW}
    assert per_minute(1000, 25) == 250 and per_minute(5, 10) == FEW
