"""What a server tells the pool about itself is kept up to date."""

import asyncio
from types import SimpleNamespace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.model.server import ServerRecord
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.peers import Peers
from tests.support.nodekit import until


class SlowGossip:
    """A member whose server gets its cluster, and begins to lead, while the member starts."""

    def __init__(self, log):
        self._log = log
        self.tags = {}

    async def make(self, name, tags, admit):
        self.tags = tags
        return self

    async def start(self):
        self._log.cluster_id, self._log.is_leader = "c1", True
        self._log.changed.notify()

    def set_tags(self, tags):
        self.tags = tags

    def members(self):
        return ()

    async def events(self):
        yield await asyncio.Future()

    async def close(self):
        pass


async def test_what_changes_while_the_gossip_starts_is_told():
    log = SimpleNamespace(cluster_id="", is_leader=False, fault=None, changed=Signal())
    gossip = SlowGossip(log)
    pool = GossipPool(gossip.make, log, Peers(None, None), ServerRecord(id="me"), "global", tuple)
    async with Scope("test") as scope:
        scope.spawn(pool.run(), "pool")
        await until(lambda: gossip.tags.get("cluster") == "c1" and "leader" in gossip.tags)
