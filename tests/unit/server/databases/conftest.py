import asyncio

import pytest

from daemon.server.controllers.databases import admission
from tests.support.database_site import Site, db
from tests.support.spread_cluster import spread_cluster


@pytest.fixture
async def site(tmp_path, monkeypatch):
    monkeypatch.setattr(admission, "_SERVERS_MIN", 1)
    async with spread_cluster(tmp_path) as cluster:
        for name in ("n1", "n2", "n3"):
            await cluster.add(name)
        site = Site(cluster)
        monkeypatch.setattr(cluster.kit.server.to_node, "ask", site.measure)
        asking = asyncio.create_task(site.keep_asking())
        yield site
        assert not asking.done()
        asking.cancel()
        await asyncio.wait([asking])


@pytest.fixture
async def pair(site):
    await site.cluster.deploy(db())
    return await site.found()
