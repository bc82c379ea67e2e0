"""Which requests an ingress node holds or turns away, and when it is done with a stopping instance."""

import asyncio
from types import SimpleNamespace

import pytest

from daemon.config.settings import IngressNodeSettings
from daemon.ingress.departures import Departures
from daemon.ingress.forwarding import OVERTIME, STREAM, instance_name
from daemon.ingress.gate import Gate
from daemon.ingress.table import Table
from daemon.model.networking.ingress import Departure, Frontend, IngressConfig, Upstream
from daemon.model.networking.maintenance import JobPages, Maintenance
from daemon.model.networking.route import Route

INSTANCE = Upstream("10.0.0.1", 80)
SHOP = Frontend(route=Route(host="a.com"), namespace="default", job_id="shop", pool="p")


async def status(gate, client="10.0.0.9", secret=None):
    reader, sent = asyncio.StreamReader(), []
    reader.feed_data(f"GET /{secret or gate.secret}/p HTTP/1.1\r\nEncamp-Client: {client}\r\n\r\n".encode())
    await gate.serve(
        reader, SimpleNamespace(write=sent.append, drain=lambda: asyncio.sleep(0), close=lambda: None)
    )
    return int(sent[0].split()[1]) if sent else None


async def test_requests_are_held_only_for_an_expected_instance_and_within_bounds(tmp_path, monkeypatch):
    monkeypatch.setattr("daemon.ingress.gate.HELD_MAX", 2)
    gate = Gate(tmp_path)
    gate.follow(Table(), [SHOP], {})
    assert (await status(gate), await status(gate, secret="guess")) == (503, None)

    gate.follow(Table(awaited=("p",)), [SHOP], {})
    requests = [asyncio.create_task(status(gate)) for _ in range(3)]
    (surplus,), held = await asyncio.wait(requests, return_when=asyncio.FIRST_COMPLETED)
    assert surplus.result() == 503 and any(tmp_path.iterdir())
    gate.follow(Table(), [SHOP], {"p": [INSTANCE]})
    assert await asyncio.gather(*held) == [204, 204] and not any(tmp_path.iterdir())

    monkeypatch.setattr("daemon.ingress.gate.HOLD_S", 0.01)
    gate.follow(Table(awaited=("p",)), [SHOP], {})
    assert await status(gate) == 503


@pytest.mark.parametrize(("held", "least_s", "most_s"), [(1, 0, 0.1), (100, 2, 3.1), (1000, 2, 3.1)])
async def test_held_requests_go_on_in_turn(tmp_path, monkeypatch, held, least_s, most_s):
    gate, pauses = Gate(tmp_path), []
    gate.follow(Table(awaited=("p",)), [SHOP], {})
    requests = asyncio.gather(*(status(gate) for _ in range(held)))
    for _ in range(20):
        await asyncio.sleep(0)
    sleep = asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda delay_s: pauses.append(delay_s) or sleep(0))
    gate.follow(Table(), [SHOP], {"p": [INSTANCE]})
    assert await requests == [204] * held and least_s < sum(pauses) < most_s


async def test_a_request_stays_held_if_its_pool_closes_again_before_its_turn(tmp_path):
    gate = Gate(tmp_path)
    gate.follow(Table(awaited=("p",)), [SHOP], {})
    requests = [asyncio.create_task(status(gate)) for _ in range(3)]
    for _ in range(20):
        await asyncio.sleep(0)
    gate.follow(Table(), [SHOP], {"p": [INSTANCE]})
    await requests[0]
    gate.follow(Table(awaited=("p",)), [SHOP], {})
    await asyncio.sleep(0.1)
    gate.follow(Table(), [SHOP], {"p": [INSTANCE]})
    assert await asyncio.gather(*requests) == [204] * 3


@pytest.mark.parametrize(
    ("client", "expected"),
    [
        ("10.0.0.9", 204),
        ("::ffff:10.0.0.9", 204),
        ("10.0.0.2", 503),
        ("11.0.0.9", 503),
        ("::1", 503),
        ("?", 503),
    ],
)
async def test_a_maintenance_admits_its_networks_but_no_proxy_in_them(tmp_path, client, expected):
    pages = JobPages(namespace="default", job_id="shop", maintenance=Maintenance(allow=("10.0.0.0/8",)))
    table = Table(
        config=IngressConfig(pages=(pages,)), settings=IngressNodeSettings(trusted_proxies=("10.0.0.2",))
    )
    gate = Gate(tmp_path)
    gate.follow(table, [SHOP], {"p": [INSTANCE]})
    assert await status(gate, client) == expected


@pytest.mark.parametrize(
    ("listed", "busy", "hides_streams", "released_s"),
    [
        ([], [], False, 1),
        ([], [instance_name(INSTANCE, STREAM)], False, 1),
        ([], [instance_name(INSTANCE)], False, None),
        ([], [instance_name(INSTANCE)], True, 3),
        ([INSTANCE], [], True, None),
    ],
)
def test_a_stop_waits_for_requests_and_not_for_streams(listed, busy, hides_streams, released_s):
    departure = Departure(id="d", alloc_id="a", instances=(INSTANCE,), hides_streams=hides_streams)
    departures = Departures()

    def is_released(now_s):
        departures.observe([departure], listed, busy, now_s)
        return departures.released == {"d"}

    assert next(filter(is_released, range(9)), None) == released_s


@pytest.mark.parametrize(
    ("kind", "hides_streams", "silent", "slow_s"),
    [
        ("", False, [], range(1, 30)),
        ("", True, [], []),
        ("", False, [INSTANCE], []),
        (STREAM, False, [], []),
        (OVERTIME, False, [], []),
    ],
)
def test_an_instance_that_responds_needs_overtime_until_a_slow_request_has_had_its_time(
    kind, hides_streams, silent, slow_s
):
    departure = Departure(id="d", alloc_id="a", instances=(INSTANCE,), hides_streams=hides_streams)
    departures = Departures()

    def is_slow(now_s):
        departures.observe([departure], [], [instance_name(INSTANCE, kind)], now_s, silent)
        return departures.slow == {"d"}

    assert list(filter(is_slow, range(40))) == list(slow_s)


@pytest.mark.parametrize(("kind", "released_s"), [(STREAM, 21), ("", 30), (OVERTIME, None)])
def test_after_an_overtime_a_stop_waits_for_all_requests_that_have_time_left(kind, released_s):
    departure = Departure(id="d", alloc_id="a", instances=(INSTANCE,), has_overtime=True)
    departures = Departures()

    def is_released(now_s):
        departures.observe(
            [departure], [INSTANCE] if now_s < 20 else [], [instance_name(INSTANCE, kind)], now_s
        )
        return departures.released == {departure.receipt}

    assert next(filter(is_released, range(40)), None) == released_s
