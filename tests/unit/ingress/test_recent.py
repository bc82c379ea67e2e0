"""The buffers behind `route logs`, and the cursor with which they are followed."""

from contextlib import suppress

from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.ingress.recent import RecentRequests
from daemon.model.errors import InvalidInput
from daemon.model.networking.ingress import Frontend
from daemon.model.networking.route import Route
from daemon.model.networking.route_log import LogQuery
from daemon.server.endpoints.networking.route_logs import read_cursor
from tests.support.banks import examples

SHOP = Frontend(route=Route(host="a.com"), namespace="shop", job_id="web")
API = Frontend(route=Route(host="a.com", path="/api"), namespace="data", job_id="api")
BOTH = {"a.com": "shop", "a.com/api": "data"}


def serving(*frontends):
    recent = RecentRequests("f")
    recent.follow(frontends)
    return recent


def add(recent, frontend, path, time_ns=1):
    recent.add(frontend.route.id, time_ns, 200, 5, f"{frontend.namespace} 192.0.2.1 GET {path}")


def paths(page):
    return [request.path for request in page.requests]


def test_a_busy_route_displaces_only_its_own_requests_and_the_gap_is_counted():
    recent = serving(SHOP, API)
    add(recent, API, "/api/rare")
    before = recent.read(LogQuery(routes=BOTH))
    for number in range(1500):
        add(recent, SHOP, f"/{number}", time_ns=2 + number)
    page = recent.read(LogQuery(routes=BOTH, seen=before.seen))
    assert (paths(page), page.skipped) == ([f"/{number}" for number in range(500, 1500)], 500)
    assert paths(recent.read(LogQuery(routes=BOTH, seen=page.seen))) == []
    assert paths(recent.read(LogQuery(routes={"a.com/api": "data"}))) == ["/api/rare"]
    assert paths(recent.read(LogQuery(routes=BOTH, limit=2))) == ["/1498", "/1499"]


def test_many_routes_share_a_bound():
    others = [Frontend(route=Route(host=f"{number}.com")) for number in range(999)]
    recent = serving(SHOP, *others)
    for _ in range(100):
        add(recent, SHOP, "/" + "x" * 10_000)
    kept = paths(recent.read(LogQuery(routes=BOTH)))
    assert len(kept) == 20 and len(kept[0]) < 400


def test_a_namespace_sees_no_request_of_another_that_had_its_route():
    recent = serving(SHOP)
    add(recent, SHOP, "/before")
    assert paths(recent.read(LogQuery(routes={"a.com": "data"}))) == []
    successor = Frontend(route=SHOP.route, namespace="data", job_id="web")
    recent.follow([successor])
    add(recent, SHOP, "/slow")
    add(recent, successor, "/after")
    assert paths(recent.read(LogQuery(routes={"a.com": "data"}))) == ["/after"]
    assert paths(recent.read(LogQuery(routes={"a.com": "shop"}))) == []


@settings(max_examples=examples(100, 5000))
@given(st.text())
def test_any_path_stays_one_harmless_word(text):
    recent = serving(SHOP)
    add(recent, SHOP, text)
    (path,) = paths(recent.read(LogQuery(routes=BOTH)))
    assert path.isascii() and path.isprintable() and not set(path) & set(" ?;")


@settings(max_examples=examples(100, 5000))
@given(st.text("af09-.x\u0663"))
def test_a_cursor_is_read_or_refused(cursor):
    with suppress(InvalidInput):
        assert all(count >= 0 for count in read_cursor(cursor).values())
