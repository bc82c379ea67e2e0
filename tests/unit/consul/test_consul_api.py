"""Consul's HTTP API, answered from a copy of the catalog."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.api.consul import CatalogResponse, CatalogService, PublicKey
from daemon.consul import app
from daemon.model.networking.consul import CatalogMember, LocalAgent
from daemon.model.networking.service import Health, ServiceInstance
from daemon.node.consul.clients import Clients
from tests.support.banks import examples

ALPHA = CatalogMember(id="n1", name="alpha", address="10.0.0.1", datacenter="dc1")
BETA = CatalogMember(id="n2", name="beta", address="10.0.0.2", datacenter="dc2")
SERVER = CatalogMember(id="s1", name="boss", address="10.0.0.9", datacenter="dc1", rpc_port=4647)


def service(name, *instances):
    rows = (
        ServiceInstance(
            **{"id": f"{name}-{at}", "service_name": name, "node_id": "n1", "port": 80 + at, **facts}
        )
        for at, facts in enumerate(instances)
    )
    return CatalogService(namespace="default", name=name.lower(), instances=tuple(rows))


WEB = service(
    "web",
    {"status": Health.PASSING, "tags": ("urlprefix-/", "blue"), "address": "10.0.0.1"},
    {"status": Health.WARNING, "tags": ("urlprefix-/",), "node_id": "n2"},
    {"status": Health.FAILING},
    {"status": Health.PENDING},
)
KEYS = tuple(PublicKey(key=key, value="é") for key in ("app/a", "app/sub/b", "app/sub/c"))


def filled(agent=ALPHA):
    api = app.ConsulApi(LocalAgent(member=agent), Clients())
    services = (WEB, service("Plain", {"address": "127.0.0.1"}))
    api.apply(
        CatalogResponse(index=10, is_whole=True, services=services, members=(ALPHA, BETA, SERVER), keys=KEYS)
    )
    return api


async def ask(api, target, method="GET", host="localhost", client="127.0.0.1", here="127.0.0.1", gone=None):
    path, _, query = target.partition("?")
    scope = {
        "type": "http", "method": method, "path": f"/v1/{path}", "query_string": query.encode(),
        "headers": [(b"host", host.encode())], "client": (client, 1), "server": (here, 8500),
    }  # fmt: skip
    sent = asyncio.Queue()

    async def receive():
        await (gone or asyncio.Event()).wait()
        return {"type": "http.disconnect"}

    await api(scope, receive, sent.put)
    start, body = sent.get_nowait(), sent.get_nowait()["body"]
    headers = dict(start["headers"])
    value = json.loads(body) if headers[b"content-type"] == b"application/json" else body.decode()
    return SimpleNamespace(status=start["status"], index=int(headers.get(b"x-consul-index", 0)), value=value)


async def waiting(api, target):
    """A blocking query that has begun to wait."""
    index = (await ask(api, target)).index
    assert index > 0
    asking = asyncio.ensure_future(ask(api, f"{target}{'&' if '?' in target else '?'}index={index}"))
    assert not await is_answered(asking)
    return asking


async def is_answered(asking):
    for _ in range(10):
        await asyncio.sleep(0)
    return asking.done()


@pytest.mark.parametrize(
    ("query", "ports"),
    [
        ("web", [80, 81, 82, 83]),
        ("WEB?passing", [80]),
        ("web?passing=false&stale=&consistent", [80, 81, 82, 83]),
        ("web?tag=urlprefix-/", [80, 81]),
        ("web?tag=urlprefix-/&tag=Blue", [80]),
        ("web?dc=dc2", [81]),
        ("web?node-meta=rack:1", []),
        ("plain?passing=1", [80]),
        ("nosuch", []),
        ("consul", [8500]),
        ("nomad", [4646, 4647]),
        ("nomad-client?tag=http", [4646, 4646]),
    ],
)
async def test_the_parameters_select_instances(query, ports):
    assert [
        each["Service"]["Port"] for each in (await ask(filled(), f"health/service/{query}")).value
    ] == ports


async def test_the_calls_of_fabio_lead_to_the_instances_with_a_passing_check_of_their_own():
    api = filled()
    assert (await ask(api, "agent/self")).value["Config"]["Datacenter"] == "dc1"
    assert (await ask(api, "agent/service/register", "PUT")).status == 403
    checks = (await ask(api, "health/state/any?consistent=")).value
    assert {each["Node"] for each in checks if each["CheckID"] == "serfHealth"} == {"alpha", "beta", "boss"}
    own = {each["ServiceID"]: each["Status"] for each in checks if each["ServiceID"]}
    assert own == {"web-0": "passing", "web-1": "warning", "web-2": "critical", "web-3": "critical"}
    first = (await ask(api, "catalog/service/web?consistent=")).value[0]
    wanted = {"Node": "alpha", "Address": "10.0.0.1", "ServiceID": "web-0", "ServiceName": "web"}
    wanted |= {"ServiceTags": ["urlprefix-/", "blue"], "ServiceAddress": "10.0.0.1", "ServicePort": 80}
    assert wanted.items() <= first.items()
    assert (await ask(api, "kv/fabio/config?recurse=&consistent=")).status == 404
    routes, overrides = await waiting(api, "health/state/any"), await waiting(api, "kv/fabio/config?recurse=")
    api.apply(CatalogResponse(index=11, services=(service("web", {"status": Health.FAILING}),)))
    assert [each["Status"] for each in (await routes).value if each["ServiceID"]] == ["critical"]
    assert not await is_answered(overrides)
    api.apply(CatalogResponse(index=11, keys=(PublicKey(key="fabio/config/x", value="route"),)))
    assert (await overrides).value[0]["Value"] == "cm91dGU="


async def test_a_query_is_woken_only_by_its_own_service():
    api = filled()
    web, new = await waiting(api, "health/service/web"), await waiting(api, "health/service/new")
    api.apply(CatalogResponse(index=11, services=(service("other", {}), WEB)))
    api.apply(CatalogResponse(index=12, members=(ALPHA, BETA)))
    assert not await is_answered(web) and not await is_answered(new)
    api.apply(CatalogResponse(index=13, is_whole=True, services=(service("new", {}),)))
    assert ((await web).value, (await web).index, len((await new).value)) == ([], 13, 1)
    assert sorted((await ask(api, "catalog/services")).value) == ["consul", "new", "nomad", "nomad-client"]
    assert (await ask(api, "health/service/web?index=10")).value == [], (
        "a client that was away sees the removal"
    )


async def test_a_query_ends_when_its_time_is_over_or_its_client_has_gone():
    api, gone = filled(), asyncio.Event()
    assert (await ask(api, "catalog/services?index=10&wait=1ms")).index == 10
    gone.set()
    await ask(api, "catalog/services?index=10&wait=10m", gone=gone)
    assert not api._waiting


async def test_a_node_that_is_down_does_not_hide_its_replacement():
    api = filled()
    api.apply(
        CatalogResponse(index=11, members=(ALPHA, CatalogMember(id="n9", name="alpha", is_ready=False)))
    )
    assert [each["ID"] for each in (await ask(api, "catalog/nodes")).value] == ["n1"]
    assert not [each for each in (await ask(api, "health/state/critical")).value if not each["ServiceID"]]


@pytest.mark.parametrize(
    ("target", "value"),
    [
        ("kv/app/a?raw", "é"),
        ("kv/app/?keys", ["app/a", "app/sub/b", "app/sub/c"]),
        ("kv/app/?keys&separator=/", ["app/a", "app/sub/"]),
        ("catalog/datacenters", ["dc1", "dc2"]),
        ("status/leader", "10.0.0.9:4647"),
        ("catalog/node/nosuch", None),
    ],
)
async def test_small_answers(target, value):
    assert (await ask(filled(), target)).value == value


@pytest.mark.parametrize(
    ("target", "facts", "status"),
    [
        ("catalog/services?wait=soon", {}, 400),
        ("catalog/services?index=-1", {}, 400),
        ("catalog/services?filter=x", {}, 400),
        ("catalog/services?" + "a=1&" * 200, {}, 400),
        ("health/service/", {}, 400),
        ("health/service/web?passing=perhaps", {}, 400),
        ("catalog/services?dc=mars", {}, 500),
        ("kv/app", {}, 404),
        ("acl/tokens", {}, 404),
        ("kv/app/a", {"method": "DELETE"}, 403),
        ("catalog/services", {"client": "198.51.100.7"}, 403),
        ("catalog/services", {"host": "pages.example:8500"}, 403),
        ("catalog/services", {"host": "consul.service.consul:8500"}, 200),
    ],
)
async def test_what_is_refused(target, facts, status):
    assert (await ask(filled(), target, **facts)).status == status


async def test_without_a_copy_of_the_catalog_no_empty_list_is_answered(monkeypatch):
    monkeypatch.setattr(app, "FIRST_COPY_S", 0)
    assert (await ask(app.ConsulApi(LocalAgent(member=ALPHA), Clients()), "catalog/services")).status == 500


async def test_containers_of_a_development_agent_get_their_gateway_instead_of_the_loopback_address():
    api = filled(CatalogMember(id="n1", name="alpha", address="127.0.0.1"))
    for here in ("127.0.0.1", "172.26.64.1"):
        assert (await ask(api, "catalog/service/plain", here=here)).value[0]["ServiceAddress"] == here


@settings(max_examples=examples(40, 3000), deadline=None)
@given(
    st.sampled_from(["kv/", "health/service/", "health/state/", "health/node/", "catalog/node/", ""]),
    st.text(max_size=8),
    st.dictionaries(
        st.sampled_from(["wait", "dc", "tag", "passing", "keys", "separator", "pretty"]), st.text()
    ),
)
def test_any_request_gets_an_answer(start, name, query):
    target = f"{start}{name}?" + "&".join(map("=".join, query.items()))
    assert asyncio.run(ask(filled(), target)).status in (200, 400, 404, 500)


async def test_members_checks_and_the_proxies_of_a_service():
    api = filled()
    assert [each["Name"] for each in (await ask(api, "agent/members")).value] == ["alpha", "beta", "boss"]
    assert set((await ask(api, "agent/checks")).value) == {"service:web-0", "service:web-2", "service:web-3"}
    listed = (await ask(api, "catalog/node-services/beta")).value
    assert listed["Node"]["Node"] == "beta" and "web-1" in [each["ID"] for each in listed["Services"]]
    asking = await waiting(api, "health/connect/web")
    api.apply(CatalogResponse(index=11, services=(service("web-sidecar-proxy", {}),)))
    [found] = (await asking).value
    assert (found["Service"]["Kind"], found["Service"]["Proxy"]["DestinationServiceName"]) == (
        "connect-proxy",
        "web",
    )
