"""The name server and the request counters of an ingress node."""

import asyncio
import json
import random
from types import SimpleNamespace

import dns.message
import pytest

from daemon.ingress.access_log import AccessLog
from daemon.ingress.certificates import CertificateServer
from daemon.ingress.recent import RecentRequests
from daemon.ingress.upstreams import Upstreams, eligible_instances
from daemon.model.networking.ingress import IngressConfig, KeyPair, Requests, Upstream
from daemon.model.networking.route import Route
from tests.support.banks import bank

A, B, CANARY = Upstream("10.0.0.1", 1), Upstream("fd00::2", 2), Upstream("10.0.0.3", 3, is_canary=True)


def new_log():
    return AccessLog(RecentRequests("a"))


def line(route="a.com", status=200, error="", headers_ms="1.5", **fields):
    found = {
        "logger": "http.log.access",
        "user_id": route and f"{route} {headers_ms} {error}",
        "status": status,
        "duration": 500_000_000,
    }
    return json.dumps(found | {"msg": "handled request"} | fields).encode() + b"\n"


async def respond(wire, **pools):
    upstreams, reader, sent = Upstreams(), asyncio.StreamReader(), []
    upstreams.pools = pools
    reader.feed_data(len(wire).to_bytes(2) + wire)
    await upstreams.serve(reader, SimpleNamespace(write=sent.append, close=lambda: None))
    return [record for each in sent for rrset in dns.message.from_wire(each[2:]).answer for record in rrset]


def test_silent_machines_are_avoided_unless_all_are_and_canaries_get_only_their_share():
    def pick(*silent, canaries=False):
        return eligible_instances(
            [A, B, CANARY], {each.address: 9 for each in silent}, subset="canary-" if canaries else ""
        )

    assert (pick(), pick(A), pick(A, B)) == ([A, B], [B], [A, B])
    assert (pick(canaries=True), pick(CANARY, canaries=True)) == ([CANARY], [A, B])


async def test_every_instance_of_a_large_pool_is_named_and_resolves():
    pool, query = [A, *(B._replace(port=each) for each in range(2, 71))], dns.message.make_query
    found = {
        each.port: each.target
        for _ in range(12)
        for each in await respond(query("p.x", "SRV").to_wire(), p=pool)
    }
    assert len(found) == 70
    for each, kind, other in ((A, "A", "AAAA"), (B, "AAAA", "A")):
        assert [one.address for one in await respond(query(found[each.port], kind).to_wire())] == [
            each.address
        ]
        assert not await respond(query(found[each.port], other).to_wire())


def test_requests_and_errors_count_for_their_route():
    log = new_log()
    data = line() + line("a.com/api", 502, "no route to host") + line("a.com/api", 101) + line("")
    for at in range(0, len(data), 7):
        log.feed(data[at : at + 7], 0, 0)
    assert log.take()[0] == {
        "a.com": Requests(1, 0, 1, 500000, 500000),
        "a.com/api": Requests(2, 1, 1, 500000, 500000),
    }
    assert not log.take()[0] and not log.last_message
    assert log.errors(2) == {"a.com/api": "2 s ago, status 502: no route to host"}


@pytest.mark.parametrize("seed", bank([0], range(1, 200)))
async def test_damaged_input_is_survived(seed):
    source = random.Random(seed)

    def damaged(data):
        at = source.randrange(len(data))
        return data[:at] + source.randbytes(source.randrange(3)) + data[at + source.choice((0, 1, 2, 99)) :]

    log = new_log()
    for _ in range(100):
        assert len(await respond(damaged(dns.message.make_query("p.x", "SRV", id=1).to_wire()), p=[A])) <= 1
        log.feed(damaged(line()) + b"\n" + line(), 0, 0)
        assert log.take()[0]["a.com"].total in (1, 2)

    server = CertificateServer()
    server.config = IngressConfig(certificates={"a.com": KeyPair(chain="chain", key="KEY")})
    good = f"GET /{server.secret}?a=b&server_name=A.com&c=d HTTP/1.1\r\n\r\n".encode()
    assert server.response(good).endswith(b"chainKEY")
    for _ in range(100):
        request = damaged(good)
        assert b"KEY" not in server.response(request) or server.secret.encode() in request


async def test_an_empty_pool_has_a_record_that_caddy_can_cache():
    query = dns.message.make_query("p.x", "SRV").to_wire()
    (record,) = await respond(query, p=[CANARY])
    assert str(record.target) == "down.route.encamp."


@pytest.mark.parametrize(
    ("fields", "duration_us", "error"),
    [
        ({"status": 0}, 0, ""),
        ({"status": 0, "headers_ms": ""}, 500_000, ""),
        ({"status": 0, "headers_ms": "", "duration": 3 * 10**9}, 3_000_000, ""),
        ({"duration": 0}, 1500, ""),
    ],
)
def test_abandoned_and_interrupted_requests_have_a_latency_and_websockets_have_none(
    fields, duration_us, error
):
    log = new_log()
    log.feed(line(**fields), 0, 0)
    assert log.take() == ({"a.com": Requests(1, 0, bool(duration_us), duration_us, duration_us)}, {})
    assert error in str(log.errors(0)) and bool(error) == bool(log.errors(0))


def test_refused_requests_are_counted_separately():
    log = new_log()
    log.feed(line() + line(status=403) + line(status=403, user_id="a.com"), 0, 0)
    requests, unforwarded = log.take()
    assert (requests["a.com"].total, unforwarded, log.take()) == (3, {"a.com": 1}, ({}, {}))


def finished(log):
    """The finished requests of a.com, and the failed ones among them."""
    samples = log.take_samples(0).get("a.com", ())
    return sum(sample.requests for sample in samples), sum(sample.errors for sample in samples)


@pytest.mark.parametrize(
    ("error", "length", "errors"),
    [
        ("reading: unexpected EOF", b"9000", 1),
        ("reading: unexpected EOF", b"", 0),
        ("reading: context canceled", b"", 0),
        ("reading: context canceled", b"9000", 0),
        ("writing: broken pipe", b"9000", 0),
    ],
)
def test_an_interrupted_response_fails_only_if_the_instance_has_not_delivered(error, length, errors):
    log = new_log()
    log.feed(
        b'{"logger": "http.handlers.reverse_proxy", "msg": "aborting", "error": "%b"}\n' % error.encode(),
        0,
        0,
    )
    log.feed(b'{"user_id": "a.com|i 1.5/%b ", "status": 200, "duration": 0}\n' % length * 2, 0, 0)
    assert finished(log) == (2, errors)
    assert not log.last_message


SLOW = {"user_id": "a.com|i 15000/9 ", "duration": 15 * 10**9}
DOWNLOAD = {"user_id": "a.com|i 1.5/9 ", "duration": 150 * 10**9}
LEFT = {"user_id": "a.com|i / context canceled", "status": 499, "duration": 15 * 10**9}
PATIENT = {"max_latency_ns": 5 * 10**9}


@pytest.mark.parametrize(
    ("limits", "fields", "expected"),
    [
        ({}, {"status": 404}, (1, 0)),
        ({}, {"status": 500}, (1, 1)),
        ({}, SLOW, (1, 0)),
        ({}, LEFT, (0, 0)),
        ({}, LEFT | {"user_id": "a.com|i / ", "status": 0}, (0, 0)),
        ({}, {"user_id": "a.com|down.route.encamp.:1 / ", "status": 503}, (0, 0)),
        ({}, {"status": 501}, (1, 0)),
        ({"error_statuses": ("501",)}, {"status": 501}, (1, 1)),
        ({"error_statuses": ("403",)}, {"status": 403}, (1, 1)),
        ({"error_statuses": ("403",)}, {"status": 404}, (1, 0)),
        ({"error_statuses": ("4xx",)}, {"status": 404}, (1, 1)),
        ({"error_statuses": ("4xx",)}, LEFT, (0, 0)),
        ({"error_statuses": ("4xx",)}, {"user_id": "a.com", "status": 401}, (0, 0)),
        (PATIENT, SLOW, (1, 1)),
        (PATIENT, LEFT, (1, 1)),
        (PATIENT, DOWNLOAD, (1, 0)),
    ],
)
def test_which_requests_have_finished_and_which_have_failed(limits, fields, expected):
    log = new_log()
    log.routes = {"a.com": Route(host="a.com", **limits)}
    log.feed(line(**fields), 0, 0)
    assert finished(log) == expected


def test_a_grpc_call_that_exceeds_its_deadline_is_no_response():
    log = new_log()
    log.feed(line("a.com|late|4") + line("a.com|good|") + line("a.com|denying|7"), 0, 0)
    assert log.take_instances() == ({"good", "denying"}, {"late"})
