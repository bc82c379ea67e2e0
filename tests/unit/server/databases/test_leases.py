"""Members that ask for the lock at random, over a slow network, meet the real servers and their own guards."""

import asyncio
import random

import pytest

from daemon.model.storage.database import LEASE_S, Acquire, Renew, SetSync, Sync
from daemon.postgres.guard import Guard, News

_DELAYS_S = (0, 0, 0, 0.5, 3, LEASE_S - 2, LEASE_S + 2)


class Contest:
    """Each request and each reply is delayed by itself, so they overtake each other."""

    def __init__(self, site, nodes, seed):
        self.site, self.source = site, random.Random(seed)
        self.now_s = asyncio.get_running_loop().time
        self.guards = {node: Guard(alive_at=float("inf")) for node in nodes}
        #: the nodes with every acknowledged commit.
        self.complete = set(nodes)
        self.primaries = [nodes[0]]

    def writers(self):
        now_s = self.now_s()
        return [node for node, guard in self.guards.items() if not guard.objection(now_s, is_writable=True)]

    async def ask_for_lock(self, node):
        sent_s = self.now_s()
        await asyncio.sleep(self.source.choice(_DELAYS_S))
        reply = await self.site.ask(node, self.source.choice([Acquire(), Renew()]))
        if reply.is_refused:
            return
        assert node in self.complete
        if node != self.primaries[-1]:
            self.primaries.append(node)
        await asyncio.sleep(self.source.choice(_DELAYS_S))
        self.guards[node].hear(News.PROOF, sent_s)

    async def choose_standbys(self, node):
        """Whoever believes that it leads goes on alone, or lets the other catch up."""
        replies = {each: await self.site.ask(each) for each in self.guards}
        nodes = set(self.guards) if self.source.random() < 0.7 else {node}
        standbys = tuple(replies[each].member for each in nodes - {node})
        sync = Sync(leader=replies[node].member, standbys=standbys, index=replies[node].store.sync.index)
        await asyncio.sleep(self.source.choice(_DELAYS_S))
        if not (await self.site.ask(node, SetSync(sync=sync))).is_refused:
            self.complete = nodes

    async def live(self, node, requests):
        while True:
            for _ in range(self.source.randrange(20)):
                action = self.choose_standbys if self.source.random() < 0.2 else self.ask_for_lock
                requests.create_task(action(node))
                await asyncio.sleep(1)
            await asyncio.sleep(self.source.uniform(0, 3 * LEASE_S))


@pytest.mark.parametrize("seed", [1, 2])
async def test_no_two_may_write_and_only_one_with_all_commits_gets_the_lock(site, pair, seed):
    site.doing.clear()
    contest = Contest(site, pair, seed)
    async with asyncio.TaskGroup() as tasks:
        members = [tasks.create_task(contest.live(node, tasks)) for node in pair]
        for _ in range(2400):
            await asyncio.sleep(0.25)
            assert len(contest.writers()) <= 1
        for member in members:
            member.cancel()
    assert len(contest.primaries) > 3
