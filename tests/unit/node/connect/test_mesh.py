"""What the node says about a proxy whose table is not current."""

import asyncio
from unittest.mock import Mock

from daemon.api.connect import MeshTrustResponse
from daemon.model.errors import Unavailable
from daemon.node.connect import mesh
from daemon.node.identity import Identity
from daemon.node.network.detours import Detours
from daemon.proxy.table import Member, Report, Table
from tests.support.nodekit import until


class Proxy:
    """Stands in for the process, which needs root."""

    def __init__(self):
        self.has_ended, self.is_stored, self.problems = asyncio.Event(), True, {}

    def stored(self):
        return Table(members={"a1": Member(network="")}, index=5)

    async def load(self, _):
        return Report(problems=self.problems)

    async def stats(self):
        return Report(problems=self.problems)

    def close(self):
        pass


class Server:
    """Nothing changes, so it never answers a query that may wait."""

    is_away = True

    async def call(self, _, request, *, timeout_s):
        if self.is_away:
            raise Unavailable("no server responds")
        if request.min_query_index:
            await asyncio.Event().wait()
        return MeshTrustResponse(index=6)


async def test_a_stale_table_is_reported_until_it_is_current_again(tmp_path, monkeypatch):
    proxy, server = Proxy(), Server()
    monkeypatch.setattr(mesh, "proxy_process", lambda _: proxy)
    watcher = Mock(values=lambda _: {})
    node = mesh.Mesh(
        tmp_path, Identity(node_id="n", secret_id="s"), server, watcher, lambda: 0, lambda: None, Detours()
    )
    try:
        await until(lambda: node._failures)
        assert (
            "intentions of the service mesh may be out of date: no server"
            in (await node.traffic("a1")).problem
        )
        assert not (await node.traffic("other")).problem
        server.is_away = False
        await until(lambda: not node._failures)
        assert not (await node.traffic("a1")).problem
        proxy.problems = {"a1": "cannot listen"}
        assert "does not serve allocation a1: cannot listen" in (await node.traffic("a1")).problem
    finally:
        await node.close()
