"""When the finished requests of a route count as failing."""

import pytest

from daemon.ingress.error_rates import ErrorWindow, Sample
from daemon.model.networking.ingress import keep_failing


def verdicts(traffic, seconds=600, error_percent=20, instances=lambda second: {"a"}):
    """By second, whether the route is failing. `traffic` gives the requests and the errors of a second."""
    window = ErrorWindow()
    failing = {}
    for second in range(seconds + 1):
        requests, errors = traffic(second)
        samples = [Sample(second, "a", requests, errors)] if requests else []
        window.update(samples, instances(second), error_percent)
        rate = window.rate(second, error_percent)
        failing[second] = rate is not None and rate.is_failing
    return failing


def every(period_s, requests, errors):
    return lambda second: (0, 0) if second % period_s else (requests, errors)


@pytest.mark.parametrize(
    ("traffic", "within_s"),
    [
        pytest.param(every(1, 30, 30), 10, id="only errors"),
        pytest.param(every(1, 30, 10), 10, id="one request of three"),
        pytest.param(every(20, 1, 1), 40, id="a few visitors"),
        pytest.param(every(60, 1, 1), 120, id="a monitor each minute"),
        pytest.param(every(140, 1, 1), 280, id="a slower monitor"),
    ],
)
def test_lasting_errors_are_reported_without_a_break(traffic, within_s):
    assert all(is_failing for second, is_failing in verdicts(traffic).items() if second >= within_s)


@pytest.mark.parametrize(
    "traffic",
    [
        pytest.param(every(1, 100, 2), id="a few errors"),
        pytest.param(lambda second: (50, 50) if 150 <= second < 158 else (0, 0), id="one burst"),
        pytest.param(lambda second: (11, 1) if second in (0, 10, 20, 30) else (0, 0), id="a scanner"),
        pytest.param(every(200, 1, 1), id="errors that are too far apart to be fresh"),
        pytest.param(every(1, 0, 0), id="no traffic"),
    ],
)
def test_these_are_never_reported(traffic):
    assert not any(verdicts(traffic).values())


@pytest.mark.parametrize(
    ("during", "afterwards", "within_s"),
    [
        pytest.param(every(1, 30, 30), every(1, 30, 0), 1, id="a busy route"),
        pytest.param(every(10, 1, 1), every(10, 1, 0), 30, id="a quiet one"),
        pytest.param(every(1, 30, 30), every(1, 0, 0), 151, id="the clients have left"),
    ],
)
def test_the_end_of_errors(during, afterwards, within_s):
    failing = verdicts(lambda second: during(second) if second <= 100 else afterwards(second))
    assert failing[100]
    assert not any(is_failing for second, is_failing in failing.items() if second >= 100 + within_s)


@pytest.mark.parametrize("period_s", [1, 3])
def test_a_route_with_its_own_limit_notices_one_broken_page(period_s):
    def traffic(second):
        return (0, 0) if second % period_s else (1, second % (7 * period_s) == 0)

    assert sum(verdicts(traffic).values()) < 100
    failing = verdicts(traffic, error_percent=10)
    assert all(failing[second] for second in range(45, 600))


def test_the_errors_of_an_instance_leave_the_route_with_it():
    failing = verdicts(
        lambda second: (5, 5) if second < 50 else (0, 0),
        instances=lambda second: set() if second == 60 else {"a"},
    )
    assert failing[59]
    assert not failing[60]
    assert not failing[61]


@pytest.mark.parametrize(("period_s", "is_reported"), [(55, True), (1, False)], ids=["a monitor", "a burst"])
def test_errors_that_are_spread_over_ingress_nodes_add_up(period_s, is_reported):
    windows = [ErrorWindow() for _ in range(3)]
    for number, window in enumerate(windows):
        window.update([Sample(number * period_s, "a", 1, 1)], {"a"}, 20)
    rates = [window.rate(2 * period_s, 20) for window in windows]
    assert not any(rate.is_failing for rate in rates)
    assert keep_failing(rates, 20) == is_reported
    assert not keep_failing([window.rate(2 * period_s + 151, 20) for window in windows], 20)
