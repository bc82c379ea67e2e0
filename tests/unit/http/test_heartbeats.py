"""Heartbeats tell a vanished client from a blocked one, also through a proxy."""

import asyncio
import socket
import ssl
import threading
from contextlib import asynccontextmanager, closing
from typing import NamedTuple

import msgspec
import pytest
import uvicorn

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.http import connections
from daemon.model.errors import DeadlineExceeded
from daemon.rpc import over_http
from tests.support.aclkit import WITH_ACLS, token_for
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit
from tests.support.silent_proxy import silent_proxy
from tests.unit.http.test_over_http import create_certificates

pytestmark = pytest.mark.real_time


class Session(NamedTuple):
    connection: over_http.HttpConnection
    token: str

    def list_jobs(self):
        return self.connection.call(api.JOB_LIST, api.JobListRequest(token=self.token))


@asynccontextmanager
async def client_behind_proxy(scheme):
    """Yields the client, its proxy, and the server's connections."""
    kit = await Kit(WITH_ACLS).start()
    token = (await token_for(kit, "p", 'namespace "default" { policy = "read" }')).secret_id
    config = uvicorn.Config(HttpKit(kit, Role.HTTP).app, ws=connections.WebSocketConnection, log_config=None)
    state = uvicorn.server.ServerState()
    limits = connections.Limits()
    context = None
    if scheme == "https":
        create_certificates()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("global-server-nomad.pem", "global-server-nomad-key.pem")
    listener = socket.create_server(("127.0.0.1", 0))
    server = await asyncio.get_running_loop().create_server(
        lambda: connections.Connection(config, state, limits), sock=listener, ssl=context
    )
    try:
        async with silent_proxy(listener.getsockname()[1]) as proxy:
            url = f"{scheme}://127.0.0.1:{proxy.port}"
            client = await asyncio.to_thread(
                over_http.HttpConnection, url, token, {"tls-skip-verify": "true"}
            )
            with closing(client):
                yield Session(client, token), proxy, state.connections
    finally:
        server.close()
        await asyncio.gather(*state.tasks)
        await kit.close()


@pytest.fixture(autouse=True)
def quick_heartbeats(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(over_http, "HEARTBEAT_S", 0.001)


async def open_stream(client, operation):
    """Returns after the server has read all that the client has sent for it."""
    required = (field for field in msgspec.structs.fields(operation.request) if field.required)
    fields = {field.name: "none" if field.type is str else () for field in required}
    client.connection.stream(operation, operation.request(token=client.token, **fields))
    await asyncio.to_thread(client.list_jobs)


async def survives_silence(proxy, open_connections):
    proxy.is_silent = True
    [connection] = open_connections
    for _ in range(3 * connections.SILENT_CHECKS_MAX):
        await asyncio.sleep(0.002)
        connections.abort_vanished(open_connections)
    return not connection.transport.is_closing()


@pytest.mark.parametrize(
    "operation", [api.ALLOC_ATTACH, api.ALLOC_EXEC, api.ALLOC_FORWARD], ids=lambda op: op.name
)
async def test_a_silent_client_loses_what_it_holds_in_a_task(operation):
    async with client_behind_proxy("http") as (client, proxy, open_connections):
        await open_stream(client, operation)
        assert not await survives_silence(proxy, open_connections)
        await asyncio.wait_for(proxy.closed_by_server.wait(), 10)


async def test_a_client_that_has_promised_no_heartbeats_may_be_silent():
    async with client_behind_proxy("http") as (client, proxy, open_connections):
        threads = {thread for thread in threading.enumerate() if thread.name == "heartbeats"}
        await open_stream(client, api.EVENT_STREAM)
        assert {thread for thread in threading.enumerate() if thread.name == "heartbeats"} <= threads
        assert await survives_silence(proxy, open_connections)


@pytest.mark.parametrize("has_stream", [False, True])
async def test_a_call_after_silence_uses_a_new_connection_unless_a_stream_needs_the_old_one(has_stream):
    async with client_behind_proxy("http") as (client, proxy, open_connections):
        if has_stream:
            await open_stream(client, api.EVENT_STREAM)
        before = set(open_connections)
        proxy.is_silent = True
        request = api.JobListRequest(token=client.token)
        with pytest.raises(DeadlineExceeded):
            await asyncio.to_thread(client.connection.call, api.JOB_LIST, request, timeout_s=0.001)
        proxy.is_silent = False
        await asyncio.to_thread(client.list_jobs)
        assert (open_connections == before) is has_stream


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_blocked_client_keeps_its_connection_and_heartbeats_disturb_no_call(monkeypatch, scheme):
    arrived = asyncio.Event()
    receive = connections.WebSocketConnection.data_received
    monkeypatch.setattr(
        connections.WebSocketConnection, "data_received", lambda *given: (receive(*given), arrived.set())
    )
    async with client_behind_proxy(scheme) as (client, proxy, open_connections):
        await open_stream(client, api.ALLOC_ATTACH)
        for _ in range(3 * connections.SILENT_CHECKS_MAX):
            connections.abort_vanished(open_connections)
            arrived.clear()
            await asyncio.wait_for(arrived.wait(), 10)
        await asyncio.to_thread(lambda: [client.list_jobs() for _ in range(200)])
        assert not proxy.closed_by_server.is_set()
        threads = [thread for thread in threading.enumerate() if thread.name == "heartbeats"]
    for thread in threads:
        thread.join(10)
        assert not thread.is_alive()
