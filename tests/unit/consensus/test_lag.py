"""How far a follower is behind the log."""

from daemon.consensus import lag
from daemon.consensus.lag import Lag


def run(behind, ticks):
    """The lag after each tick, when one entry is committed in each and applied `behind` ticks later."""
    found, measured = [], Lag()
    for tick in range(1, ticks + 1):
        measured.heard(tick)
        measured.tick(max(0, tick - behind))
        found.append(measured.ticks)
    return found, measured


def test_a_follower_that_keeps_up_with_a_busy_leader_has_no_lag():
    assert set(run(1, 100)[0]) == {0}


def test_the_lag_is_the_age_of_the_oldest_missing_entry():
    assert run(4, 7)[0] == [0, 1, 2, 3, 3, 3, 3]


def test_a_follower_that_is_stuck_needs_bounded_memory_and_recovers_at_once():
    found, measured = run(10**6, 5000)
    assert found[-1] == 4999 and len(measured._pending) == lag._PENDING_MAX
    measured.tick(5000)
    assert measured.ticks == 0
