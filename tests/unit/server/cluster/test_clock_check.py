"""What a server says about its own clock."""

import pytest

from daemon.server.cluster.clock_check import ClockCheck


def told(*ahead_s: float | None) -> list[str]:
    """What is said when these differences are found, one every 6 s."""
    check = ClockCheck()
    return [words for turn, each in enumerate(ahead_s) if (words := check.warning(6.0 * turn, each))]


@pytest.mark.parametrize(("ahead_s", "way"), [(3610, "ahead of"), (-3590, "behind")])
def test_a_wrong_clock_is_reported_once_and_so_is_its_repair(ahead_s: float, way: str) -> None:
    wrong, right = told(*[ahead_s] * 9, *[20] * 9)
    assert f"about 60 minutes {way} the leader's" in wrong and "agrees" in right


def test_the_age_of_an_idle_log_is_no_wrong_clock() -> None:
    assert not told(*[70] * 9)


def test_old_entries_that_a_server_catches_up_with_are_no_wrong_clock() -> None:
    assert not told(9000, 4000, 0, 4000, 4000, None, 4000, 0)
