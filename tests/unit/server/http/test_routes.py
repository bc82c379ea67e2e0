"""What holds for all routes."""

import gzip
import json
import re
from collections import Counter

import pytest

from daemon.http.route import PARAMETER
from daemon.http.routes import all_routes
from daemon.nomad_json.read import time_ns
from daemon.nomad_json.write import time_text
from plugins.durations import format_duration
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit


@pytest.fixture
async def http():
    kit = await Kit().start()
    yield HttpKit(kit)
    await kit.close()


def test_no_route_is_declared_twice_or_without_a_summary():
    routes = all_routes()
    declared = Counter((each.method, PARAMETER.sub("{}", each.path), each.flag) for each in routes)
    assert not [each for each, count in declared.items() if count > 1]
    assert not [each.path for each in routes if not each.summary]


async def test_the_description_is_complete_and_compressed(http):
    answer = await http.send("GET", "/v1/openapi.json", headers={"accept-encoding": "gzip"})
    text = gzip.decompress(answer.body).decode()
    described = json.loads(text)
    for kind, name in set(re.findall(r'"#/components/(\w+)/(\w+)"', text)):
        assert described["components"][kind][name]
    assert "EmbeddedTmpl" in described["components"]["schemas"]["Template"]["properties"]
    paths = {PARAMETER.sub("{}", each.path) for each in all_routes() if each.method != "WEBSOCKET"}
    assert sorted(PARAMETER.sub("{}", each) for each in described["paths"]) == sorted(paths)


@pytest.mark.parametrize(
    "body", [None, {}, [], "x", {"Job": 1, "Name": 1, "ID": [], "Meta": "x", "Items": 1}], ids=str
)
async def test_no_route_crashes_on_an_unknown_object_or_a_wrong_body(http, body):
    for route in all_routes():
        is_stream = route.operation is not None and route.operation.is_stream
        if route.method != "WEBSOCKET" and not is_stream and (body is None or route.method != "GET"):
            answer = await http.send(
                route.method, PARAMETER.sub("nosuch", route.path) + f"?{route.flag}", body
            )
            assert answer.status < 400 or answer.text, route.path


@pytest.mark.parametrize(
    ("ns", "text"),
    [
        (0, "0s"),
        (15, "15ns"),
        (200_000_000, "200ms"),
        (1_500_000_000, "1.5s"),
        (60 * 10**9, "1m0s"),
        (3600 * 10**9, "1h0m0s"),
    ],
)
def test_durations_are_written_as_in_go(ns, text):
    assert format_duration(ns) == text


def test_a_time_keeps_its_nanoseconds():
    assert time_text(1_700_000_000_000_000_120) == "2023-11-14T22:13:20.00000012Z"
    assert time_ns("2023-11-14T23:13:20.00000012+01:00") == 1_700_000_000_000_000_120
