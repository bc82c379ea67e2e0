"""The HTTP API of a server in this process: there is no socket and no process, and virtual time works."""

import asyncio
import json
from types import SimpleNamespace
from urllib.parse import unquote

from msgspec.structs import replace
from starlette.datastructures import Headers

from daemon.agent.http_setup import HttpSetup
from daemon.api.access import Caller, Role
from daemon.http.app import Api
from tests.support.clusterkit import MemoryConnection, Network


class HttpKit:
    """`server`: a `Kit`, or a `Host` of a cluster. Requests have the rights of `role`, or of their token."""

    def __init__(self, server, role=Role.OPERATOR, setup=None):
        network = Network()
        host = SimpleNamespace(network=network, name="agent", dispatcher=server.dispatcher, is_cut=False)
        network.others[host.name] = host
        connection = MemoryConnection(host, host.name, Caller(role))
        if role is not Role.HTTP:
            connection = _AsRole(connection)
        self.app = Api(setup or HttpSetup(agent="", sockets=(), address="127.0.0.1"), connection)

    async def send(self, method, target, body=None, *, token="", headers=None, on_chunk=None):
        """The answer: `status`, `headers`, `body`, `text`, and `json` if it is JSON. `body`: bytes, or any value."""
        path, _, query = target.partition("?")
        data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        given = {"host": "localhost", **({"x-nomad-token": token} if token else {}), **(headers or {})}
        scope = {
            "type": "http",
            "method": method,
            "scheme": "http",
            "path": unquote(path),
            "headers": Headers(given).raw,
        }
        scope |= {"query_string": query.encode(), "client": ("127.0.0.1", 1), "server": ("127.0.0.1", 4646)}
        incoming, answer = asyncio.Queue(), SimpleNamespace(body=b"")
        incoming.put_nowait({"type": "http.request", "body": data})

        async def take(message):
            if message["type"] == "http.response.start":
                answer.status, answer.headers = message["status"], Headers(raw=message["headers"])
            elif on_chunk is not None:
                on_chunk(message["body"])
            else:
                answer.body += message["body"]

        await self.app(scope, incoming.get, take)
        answer.text = answer.body.decode(errors="replace")
        is_json = (
            answer.headers.get("content-type") == "application/json"
            and "content-encoding" not in answer.headers
        )
        answer.json = json.loads(answer.body) if is_json and "content-length" in answer.headers else None
        return answer

    async def _ok(self, method, target, body, options):
        answer = await self.send(method, target, body, **options)
        assert answer.status in (200, 204), (
            f"{answer.status} {answer.text} {answer.headers.get('x-encamp-reason')}"
        )
        return answer.json

    async def get(self, target, **options):
        """The JSON of an answer that must be a success; the same for `put` and `delete`."""
        return await self._ok("GET", target, None, options)

    async def put(self, target, body=None, **options):
        return await self._ok("PUT", target, body, options)

    async def delete(self, target, body=None, **options):
        return await self._ok("DELETE", target, body, options)

    async def refusal(self, method, target, body=None, **options):
        """(status, text)."""
        answer = await self.send(method, target, body, **options)
        return answer.status, answer.text


class _AsRole:
    """Does not say that a request has come over HTTP, so that the settings for HTTP access do not matter."""

    def __init__(self, connection):
        self._connection = connection

    def call(self, operation, request, **options):
        return self._connection.call(operation, _plain(request), **options)

    def stream(self, operation, request):
        return self._connection.stream(operation, _plain(request))


def _plain(request):
    return replace(request, on_behalf_of=None) if hasattr(request, "on_behalf_of") else request
