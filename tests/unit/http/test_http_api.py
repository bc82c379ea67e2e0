"""The HTTP API as other programs use it: over a real connection, from a process of its own."""

import asyncio
import errno
import http.client
import json
import os
import socket
import time
from contextlib import closing, nullcontext
from types import SimpleNamespace

import jwt
import psutil
import pytest
import uvicorn
from starlette.responses import PlainTextResponse
from uvicorn.server import ServerState

from daemon.agent.endpoints import AgentEndpoints
from daemon.agent.http_listener import HttpListener
from daemon.agent.http_setup import HttpSetup, is_plain_host
from daemon.agent.logs import MonitorHandler
from daemon.agent.metrics import gather
from daemon.api import catalog as api
from daemon.cli.commands.operator.api import _of_agent
from daemon.cli.connection import connect
from daemon.config.settings import AgentConfig, HttpSettings, Ports, TelemetrySettings
from daemon.http.connections import Connection, Limits
from daemon.model.errors import PermissionDenied
from daemon.model.networking.service import Health, Service
from daemon.model.security.credentials import Identity
from daemon.rpc.address import Address
from daemon.rpc.client import Client
from tests.support.aclkit import WITH_ACLS, token_for
from tests.support.serverkit import Kit, make_job
from tests.support.servicekit import instance, new_node, offer


class Site:
    """A server, its door, and a program that asks."""

    def __init__(self, kit, door):
        self.kit = kit
        self.door = door

    async def get(self, path, method="GET", **headers):
        """Status, headers and body."""

        def ask():
            with closing(http.client.HTTPConnection("127.0.0.1", self.door.port, timeout=30)) as connection:
                connection.request(method, path, headers=headers)
                answer = connection.getresponse()
                return answer.status, answer.headers, answer.read().decode()

        return await asyncio.to_thread(ask)

    async def read(self, path):
        status, _, body = await self.get(path)
        assert status == 200, body
        return json.loads(body)


@pytest.fixture
async def site(tmp_path, request):
    kit = await Kit(getattr(request, "param", None)).start()

    async def figures():
        return [gather.figure("encamp_info", 1, "1", "global", "dc1")]

    def describe():
        return api.AgentSelfResponse(server=True, stats=kit.server.stats())

    kit.dispatcher.add(AgentEndpoints(describe, figures, MonitorHandler()))
    config = AgentConfig(ports=Ports(http=0), telemetry=TelemetrySettings(prometheus_metrics=True))
    door = HttpListener(config)
    door.open(kit.dispatcher, tmp_path)
    yield Site(kit, door)
    await door.close()
    await kit.close()


@pytest.mark.parametrize("site", [WITH_ACLS], indirect=True)
async def test_with_acls_services_need_a_token(site):
    await site.kit.until("the feature level", lambda: site.kit.server.context.state.feature_level > 1)
    secret = (
        await token_for(site.kit, "proxy", 'namespace "default" { capabilities = ["read-job"] }')
    ).secret_id
    for path in ("/v1/services", "/v1/service/web", "/v1/event/stream?topic=Service"):
        status, headers, body = await site.get(path)
        assert (status, body) == (403, "Permission denied")
        assert "read-job in namespace 'default'" in headers["X-Encamp-Reason"]
    for header in ({"X-Nomad-Token": secret}, {"Authorization": f"Bearer {secret}"}):
        assert (await site.get("/v1/services", **header))[0] == 200
        assert (await site.get("/v1/services?namespace=%E2%82%AC%0A", **header))[0] == 403
    for path in ("/v1/status/leader", "/v1/agent/health", "/v1/metrics", "/.well-known/jwks.json"):
        assert (await site.get(path))[0] == 200, path


async def test_programs_find_services_as_with_nomad(site):
    kit, node = site.kit, await new_node(site.kit)
    await kit.run_and_settle(make_job("web", count=2, group={"services": (Service(name="web"),)}))
    first, second = kit.allocs("web")
    shown = ("traefik.enable=true", "x")
    await offer(kit, node, first, instance(first, port=8001, tags=shown, status=Health.PASSING))
    await offer(kit, node, second, instance(second, port=8002, status=Health.FAILING))
    # what Traefik asks
    (each,) = await site.read("/v1/services?namespace=default&stale")
    assert each == {"Namespace": "default", "Services": [{"ServiceName": "web", "Tags": sorted(shown)}]}
    (found,) = await site.read(
        "/v1/service/web?namespace=default&filter=Tags+contains+%22traefik.enable%3Dtrue%22"
    )
    assert (found["Address"], found["Port"], found["AllocID"], found["Tags"]) == (
        "10.0.0.1",
        8001,
        first.id,
        [*shown],
    )
    assert found["NodeID"] == node.id and found["JobID"] == "web"
    assert len(await site.read("/v1/service/web")) == 1, "those that work"
    assert sorted(each["Status"] for each in await site.read("/v1/service/web?all")) == ["failing", "passing"]
    assert len(await site.read("/v1/service/web?all&choose=1%7Cme")) == 1
    assert await site.read("/v1/service/nosuch") == []
    # a query that waits is answered by the change
    _, headers, _ = await site.get("/v1/service/web")
    index = headers["X-Nomad-Index"]
    waiting = asyncio.ensure_future(site.get(f"/v1/service/web?index={index}&wait=30s"))
    assert not (await asyncio.wait([waiting], timeout=0.3))[0]
    await offer(kit, node, second, instance(second, port=8002, status=Health.PASSING))
    _, headers, body = await asyncio.wait_for(waiting, 10)
    assert len(json.loads(body)) == 2 and int(headers["X-Nomad-Index"]) > int(index)


async def test_a_proxy_that_watches_hears_when_services_have_changed(site):
    kit, node = site.kit, await new_node(site.kit)
    await kit.run_and_settle(make_job("web", count=1, group={"services": (Service(name="web"),)}))
    (alloc,) = kit.allocs("web")
    with closing(http.client.HTTPConnection("127.0.0.1", site.door.port, timeout=30)) as connection:
        connection.request("GET", "/v1/event/stream?index=0&topic=Service%3A%2A")
        lines = filter(None, map(json.loads, await asyncio.to_thread(connection.getresponse)))
        first = await asyncio.to_thread(next, lines)
        await offer(kit, node, alloc, instance(alloc, port=8001, status=Health.PASSING))
        second = await asyncio.to_thread(next, lines)
    assert second["Index"] > first["Index"] and second["Events"][0]["Topic"] == "Service"


async def test_the_agent_says_how_it_is(site):
    assert await site.read("/v1/agent/health") == {"server": {"ok": True, "message": "ok"}}
    assert isinstance(await site.read("/v1/status/leader"), str)
    status, _, body = await site.get("/v1/metrics?format=prometheus")
    assert status == 200 and 'encamp_info{datacenter="dc1"' in body


async def test_programs_find_the_keys_that_check_tokens(site):
    assert not site.kit.server.context.state.variables.root_keys, "the first request creates the key"
    (key,) = (await site.read("/.well-known/jwks.json"))["keys"]
    assert (key["kty"], key["alg"], key["use"], key["e"]) == ("RSA", "RS256", "sig", "AQAB")
    assert key["kid"] == site.kit.server.context.state.variables.root_keys[0].id


@pytest.mark.thorough
async def test_the_discovery_document_names_the_issuer_of_the_tasks(site):
    kit, path = site.kit, "/.well-known/openid-configuration"
    status, _, body = await site.get(path)
    assert status == 404 and "oidc_issuer" in body
    kit.server.context.oidc_issuer = "https://e.test/"
    document = json.loads((await site.get(path, Host="e.test"))[2])
    assert document["jwks_uri"] == "https://e.test/.well-known/jwks.json"
    node = await new_node(kit)
    await kit.run_and_settle(make_job(task={"identities": (Identity(name="api", aud=("x",)),)}))
    asked = api.TokensRequest(
        node_id=node.id, secret_id=node.secret_id, alloc_id=kit.allocs("web")[0].id, task="t"
    )
    token = (await kit.call(api.NODE_TOKENS, asked)).tokens["api"]
    (key,) = (await site.read("/.well-known/jwks.json"))["keys"]
    jwt.decode(token, jwt.PyJWK(key), audience="x", issuer=document["issuer"], leeway=60)


async def test_what_it_does_not_answer(site):
    assert (await site.get("/v1/services", "POST"))[0] == 405
    status, _, body = await site.get("/v1/nothing")
    assert status == 404 and "/v1/openapi.json" in body
    for path in ("event/stream", "event/stream?topic=Job", "event/stream?topic=Service&topic=Node"):
        assert (await site.get(f"/v1/{path}"))[0] == 403, path
    for path in ("services?filter=x", f"services?index={10**20}"):
        assert (await site.get(f"/v1/{path}"))[0] == 400, path
    for path in ("index=x", "wait=x", "choose=2", "filter=Port+%3E+1", "per_page=-1"):
        status, _, body = await site.get(f"/v1/service/web?{path}")
        assert status == 400 and body, path
    status, _, body = await site.get("/v1/services", Host="evil.example")
    assert status == 403 and "IP address" in body


def http_processes():
    return [
        process
        for process in psutil.process_iter(["ppid", "cmdline"])
        if process.info["ppid"] == os.getpid() and "daemon.http" in (process.info["cmdline"] or ())
    ]


@pytest.mark.thorough
async def test_a_process_that_dies_is_replaced(site, monkeypatch):
    monkeypatch.setattr("daemon.aio.activation._AGAIN_S", 0.0)
    assert not http_processes(), "nobody has asked yet"
    await site.read("/v1/services")
    (process,) = http_processes()
    process.kill()
    end = time.monotonic() + 20
    while True:
        try:
            assert await site.read("/v1/services") == []
            break
        except OSError:
            assert time.monotonic() < end
            await asyncio.sleep(0.05)


@pytest.mark.thorough
async def test_a_process_that_could_not_be_started_is_started_later(site, monkeypatch):
    monkeypatch.setattr("daemon.aio.activation._AGAIN_S", 0.0)
    start = asyncio.create_subprocess_exec

    async def fail_once(*words, **options):
        monkeypatch.setattr(asyncio, "create_subprocess_exec", start)
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(asyncio, "create_subprocess_exec", fail_once)
    assert await site.read("/v1/services") == []


def test_who_may_ask():
    setup = HttpSetup(agent="", sockets=(), address="10.0.0.5", networks=("10.0.0.0/8", "fd00::/8"))
    allowed = ("127.0.0.1", "::1", "10.9.9.9", "::ffff:10.9.9.9", "fd00::1")
    assert all(map(setup.may_ask, allowed))
    assert not any(map(setup.may_ask, ("192.168.1.1", "::ffff:192.168.1.1", "fe80::1", "", "nonsense")))


@pytest.mark.parametrize(
    ("host", "good"),
    [
        ("localhost:4646", 1),
        ("127.0.0.1", 1),
        ("[::1]:80", 1),
        ("", 1),
        ("a.b:80", 0),
        ("localhost.evil.com", 0),
    ],
)
def test_only_pages_of_this_machine_may_ask(host, good):
    assert is_plain_host(host) == bool(good)


def test_the_api_may_be_switched_off():
    assert AgentConfig(http=HttpSettings(enabled=False)).http_address == "127.0.0.1"


@pytest.mark.thorough
async def test_a_local_proxy_may_offer_the_public_keys_but_opens_nothing_else(site):
    far = {"X-Forwarded-For": "127.0.0.1, 192.0.2.9, 127.0.0.1"}
    assert (await site.get("/.well-known/jwks.json", **far))[0] == 200
    status, _, body = await site.get("/v1/services", **far)
    assert status == 403 and "192.0.2.9 (X-Forwarded-For)" in body
    assert (await site.get("/v1/services", **{"X-Forwarded-For": "::1"}))[0] == 200


@pytest.mark.thorough
async def test_a_huge_number_in_choose_is_the_fault_of_the_client(site):
    assert (await site.get(f"/v1/service/web?choose={5000 * '9'}|key"))[0] == 400


@pytest.mark.parametrize("sent", [b"", b"GET / HT", b"GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HT"])
async def test_a_request_that_stays_incomplete_loses_its_connection_and_a_slow_answer_does_not(
    sent, monkeypatch
):
    async def slow(scope, receive, send):
        # sleep: a handler that outlasts the deadline for reading a request
        await asyncio.sleep(2 * Connection.request_s)
        await PlainTextResponse("late")(scope, receive, send)

    monkeypatch.setattr(Connection, "request_s", 0.1)
    config = uvicorn.Config(slow, log_config=None, timeout_keep_alive=300)
    state, loop = ServerState(), asyncio.get_running_loop()
    async with await loop.create_server(
        lambda: Connection(config, state, Limits()), "127.0.0.1", 0
    ) as server:
        # sent before the server's loop runs, so that a busy machine does not miss the deadline
        client = socket.create_connection(server.sockets[0].getsockname())
        client.sendall(sent)
        reader, writer = await asyncio.open_connection(sock=client)
        with closing(writer):
            assert (await asyncio.wait_for(reader.read(), 30)).endswith(b"late") == (b"Host" in sent)


async def test_the_socket_of_the_http_process_has_only_the_rights_of_its_routes(site):
    await site.read("/v1/services")
    client = Client(Address("ipc", str(site.door._rpc_path)))
    await client.start()
    try:
        assert (await client.call(api.SERVICE_LIST, api.Query())).index
        for operation, request in ((api.JOB_LIST, api.JobListRequest()), (api.SYSTEM_GC, api.Write())):
            with pytest.raises(PermissionDenied, match="not available over HTTP"):
                await client.call(operation, request)
    finally:
        await client.close()


@pytest.mark.thorough
async def test_an_agent_that_stops_answers_waiting_requests_and_logs_nothing(site, capfd):
    with (
        closing(http.client.HTTPConnection("127.0.0.1", site.door.port, timeout=30)) as query,
        closing(http.client.HTTPConnection("127.0.0.1", site.door.port, timeout=30)) as stream,
    ):
        query.request("GET", "/v1/services?index=999999")
        stream.request("GET", "/v1/event/stream?topic=Service")
        assert (await asyncio.to_thread(stream.getresponse)).status == 200
        await site.door.close()
        answer = query.getresponse()
        assert answer.status == 503 and b"the agent is stopping" in answer.read()
    assert "ERROR" not in capfd.readouterr().err


@pytest.mark.thorough
async def test_the_api_listens_on_loopback_as_well_if_that_is_set(site, tmp_path):
    door = HttpListener(
        AgentConfig(ports=Ports(http=0), http=HttpSettings(address="127.0.0.2", loopback=True))
    )
    (tmp_path / "2").mkdir()
    door.open(site.kit.dispatcher, tmp_path / "2")
    try:
        assert door.urls() == (f"http://127.0.0.2:{door.port}", f"http://127.0.0.1:{door.port}")
        assert await Site(site.kit, door).read("/v1/services") == []
    finally:
        await door.close()


def test_operator_api_asks_the_agent_where_its_api_is(monkeypatch):
    health = api.AgentHealthResponse(api_urls=("http://10.0.0.5:1", "http://127.0.0.1:1"))
    monkeypatch.setattr(connect, "session", lambda _: nullcontext(SimpleNamespace(call=lambda _: health)))
    assert _of_agent(SimpleNamespace(address="")) == "http://127.0.0.1:1"
    assert _of_agent(SimpleNamespace(address="10.0.0.5")) == "http://10.0.0.5:1"
