"""Routes whose requests are too few or too long to show an outage by themselves."""

import asyncio

import pytest

from daemon.aio.futures import first
from daemon.ingress.table import Report, Table
from daemon.model.ingress import ErrorRate, Frontend, IngressConfig, Requests, Upstream
from daemon.model.route import Route
from daemon.node import route_probes

HOST = "shop.example.com"
TABLE = Table(
    config=IngressConfig(frontends=(Frontend(route=Route(host=HOST), pool="pool"),)),
    pools={"pool": (Upstream("10.0.0.1", 0), Upstream("10.0.0.2", 1))},
)
OPEN = Report(asked_pools=("pool",))
#: what the notifier's `after`, its grouping and the reports to the leader leave of the two minutes.
LIMIT_S = 30


def ended(*, errors=0, duration_s=0, **fields):
    requests = Requests(total=1, errors=errors, slowest_us=duration_s * 10**6)
    return Report(requests={HOST: requests}, asked_pools=("pool",), **fields)


async def watch(monkeypatch, report, statuses_at):
    """The rate in each second of five minutes without further clients, and the methods of all probes."""
    rates, methods = [], []
    probes = route_probes.RouteProbes(lambda: TABLE)

    async def status_of(instance, method, *_):
        methods.append(method)
        status = statuses_at(len(rates))[instance.port]
        await asyncio.sleep(10 if status is None else 0)
        return status

    async def follow():
        for each in [report] + [Report()] * 300:
            probes.observe(each)
            rates.append(probes.corrected(HOST, ErrorRate()))
            await asyncio.sleep(1)

    monkeypatch.setattr("daemon.ingress.probe.status_of", status_of)
    await first(probes.run(), follow())
    return rates, methods


@pytest.mark.parametrize(
    ("report", "status"),
    [
        pytest.param(ended(errors=1), 500, id="one error"),
        pytest.param(OPEN, None, id="one request hangs"),
        pytest.param(ended(abandoned={HOST: 1}), None, id="one client gives up"),
        pytest.param(ended(duration_s=55, succeeded=(HOST,)), None, id="the next long poll hangs"),
        pytest.param(ended(missing_pages=(HOST,)), 404, id="the pages are gone"),
    ],
)
async def test_one_request_shows_an_outage_and_its_end_needs_none(monkeypatch, report, status):
    rates, _ = await watch(monkeypatch, report, lambda second: [status if second < 200 else 200] * 2)
    assert all(rate.is_failing for rate in rates[LIMIT_S:200])
    assert all(rate.has_success and not rate.is_failing for rate in rates[225:])


@pytest.mark.parametrize(
    ("report", "statuses", "methods"),
    [
        pytest.param(ended(succeeded=(HOST,)), [500, 500], set(), id="a success"),
        pytest.param(ended(), [404, 404], set(), id="a scanner"),
        pytest.param(ended(errors=1), [200, 200], {"GET"}, id="one bad URL"),
        pytest.param(ended(errors=1), [404, 404], {"GET"}, id="an API without a start page"),
        pytest.param(ended(errors=1), [500, 200], {"GET"}, id="one instance works"),
        pytest.param(OPEN, [500, 501], {"OPTIONS"}, id="a WebSocket server that knows no OPTIONS"),
    ],
)
async def test_no_outage(monkeypatch, report, statuses, methods):
    rates, sent = await watch(monkeypatch, report, lambda second: statuses)
    assert not any(rate.is_failing for rate in rates)
    assert set(sent) == methods
    assert sent.count("GET") <= 2
