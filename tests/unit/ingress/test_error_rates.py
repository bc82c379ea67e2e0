"""When the requests of a route count as failing."""

import pytest

from daemon.ingress.error_rates import ErrorWindow, Stalls
from daemon.model.ingress import Requests


@pytest.mark.parametrize(
    ("traffic", "is_failing"),
    [
        pytest.param(lambda t: (30, 30, 0), True, id="only errors"),
        pytest.param(lambda t: (30, 10, 0), True, id="one instance of three"),
        pytest.param(lambda t: (100, 2, 0), False, id="a few errors"),
        pytest.param(lambda t: (0, 0, 0) if t % 60 else (1, 1, 0), True, id="one request a minute"),
        pytest.param(lambda t: (50, 50, 0) if t == 150 else (0, 0, 0), False, id="one burst"),
        pytest.param(lambda t: (50, 50, 0) if t < 100 else (0, 0, 0), True, id="the clients have left"),
        pytest.param(lambda t: (30, 30 if t < 280 else 0, 0), False, id="a recovery"),
        pytest.param(lambda t: (5, 0, 5), True, id="no response"),
        pytest.param(lambda t: (5, 0, 1), False, id="long polls"),
        pytest.param(lambda t: (6, 0, 2), True, id="one instance of three hangs"),
        pytest.param(lambda t: (10, 0, 9), True, id="only a static page responds"),
        pytest.param(lambda t: (0, 0, 0), False, id="no traffic"),
    ],
)
def test_after_five_minutes(traffic, is_failing):
    window = ErrorWindow()
    for second in range(0, 301, 3):
        window.add(second, *traffic(second))
    assert window.rate(300).is_failing == is_failing


@pytest.mark.parametrize(
    ("last", "arrivals", "is_failing"),
    [
        pytest.param(Requests(1, 0, 1, 900, 900), range(3, 60, 3), True, id="it hangs"),
        pytest.param(Requests(1, 0, 1, 900, 900), [3, 6, 9], True, id="a pool of clients waits"),
        pytest.param(Requests(1, 0, 1, 900, 900), [3, 40], False, id="two downloads"),
        pytest.param(Requests(1, 0, 1, 10**8, 10**8), range(3, 60, 3), False, id="it is always slow"),
        pytest.param(Requests(1), range(3, 60, 3), False, id="WebSockets"),
    ],
)
def test_requests_arrive_and_none_ends(last, arrivals, is_failing):
    window = ErrorWindow()
    window.note_arrivals(0, last, has_arrivals=True)
    for second in range(1, 60):
        window.note_arrivals(second, None, has_arrivals=second in arrivals)
    assert window.rate(60).is_failing == is_failing
    window.note_arrivals(61, last, has_arrivals=True)
    assert not window.rate(61).is_failing


def test_new_instances_that_hang_are_measured_by_the_old_ones():
    window = ErrorWindow()
    window.note_arrivals(0, Requests(1, 0, 1, 900, 900), has_arrivals=True)
    window.note_arrivals(9, Requests(1, 1, 1, 6 * 10**6, 6 * 10**6), has_arrivals=True)
    window.forget_failures()
    for second in range(12, 45, 3):
        window.note_arrivals(second, None, has_arrivals=True)
    assert window.rate(45).is_failing


@pytest.mark.parametrize(
    ("arrivals", "stalls", "is_failing"),
    [
        pytest.param([3, 6, 9], Stalls(0, 0), False, id="three downloads"),
        pytest.param([3], Stalls(6, 5), True, id="six clients hang at once"),
        pytest.param([3], Stalls(6, 0), False, id="six idle WebSockets"),
        pytest.param([3], Stalls(1, 1), False, id="one long poll"),
    ],
)
def test_the_connections_decide_whether_long_requests_hang(arrivals, stalls, is_failing):
    window = ErrorWindow()
    window.note_arrivals(0, Requests(1, 0, 1, 900, 900), has_arrivals=True)
    for second in arrivals:
        window.note_arrivals(second, None, has_arrivals=True)
    window.note_stalls(0, stalls)
    assert window.rate(60).is_failing == is_failing


@pytest.mark.parametrize("ends_at", [6, 57])
@pytest.mark.parametrize("stalls", [None, Stalls(9, 9)])
@pytest.mark.parametrize("old", [Requests(1, 0, 1, 10**8, 10**8), Requests(1)], ids=["download", "WebSocket"])
def test_the_end_of_an_older_request_does_not_hide_a_hang(old, stalls, ends_at):
    window = ErrorWindow()
    window.note_stalls(0, stalls)
    quick = Requests(1, 0, 1, 900, 900)
    ended = {0: quick, ends_at: old}
    for second in range(0, 60, 3):
        window.note_arrivals(second, ended.get(second), has_arrivals=True, has_success=second in ended)
    assert window.rate(60).is_failing
    window.note_arrivals(60, quick, has_arrivals=True, has_success=True)
    assert not window.rate(60).is_failing


@pytest.mark.parametrize("has_success", [True, False])
def test_the_404s_of_scanners_do_not_hide_errors(has_success):
    window = ErrorWindow()
    for second in range(0, 60, 3):
        window.add(second, 7, 1, 0, has_success=has_success)
    assert window.rate(60).is_failing != has_success


def test_long_polls_hang_when_they_take_much_longer_than_ever():
    window = ErrorWindow()
    window.note_arrivals(0, Requests(1, 0, 1, 55 * 10**6, 55 * 10**6), has_arrivals=True, has_success=True)
    for second in range(3, 90, 3):
        window.note_arrivals(second, None, has_arrivals=True)
        assert window.rate(second).is_failing == (second > 83)


@pytest.mark.parametrize("keeps_growing", [True, False])
def test_one_success_ends_a_hang_only_if_no_further_requests_pile_up(keeps_growing):
    window = ErrorWindow()
    for second in range(0, 61, 3):
        waiting = second if keeps_growing else 9
        window.note_stalls(second, Stalls(waiting, waiting))
        ended = None if second % 60 else Requests(1, 0, 1, 900, 900)
        window.note_arrivals(second, ended, has_arrivals=True, has_success=bool(ended))
    assert window.rate(60).is_failing == keeps_growing


def test_a_restart_of_the_proxy_is_no_recovery_from_a_hang():
    window = ErrorWindow()
    window.note_arrivals(0, Requests(1, 0, 1, 900, 900), has_arrivals=True, has_success=True)
    window.add(0, 1, 0, 0, has_success=True)
    for second in range(3, 60, 3):
        window.note_arrivals(second, None, has_arrivals=True)
    window.note_stalls(60, Stalls(0, 0))
    assert not window.rate(60).has_success
