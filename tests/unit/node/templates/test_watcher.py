"""The node's one query for all templates: what its readers share, and what counts for one allocation only."""

import asyncio

import pytest

from daemon.aio.signal import Signal
from daemon.api.templates import Found, SourceKind, SourcesResponse
from daemon.model.errors import Unavailable
from daemon.model.security.variable import Variable
from daemon.node.identity import Identity
from daemon.node.templates import watcher
from daemon.node.templates.watcher import Key, Reader, Watcher
from tests.support.nodekit import until

KINDS = (SourceKind.VARIABLE, SourceKind.VARIABLES)


class Servers:
    """They have one variable, whose value is its index, and refuse some allocations."""

    def __init__(self):
        self.written, self.refused, self.wants, self.is_restarting = Signal(), set(), [], False

    async def call(self, method, request, *, timeout_s):
        self.wants.append(len(request.wants))
        while not (
            news := [each for each in enumerate(request.wants) if each[1].known_index < self.written.value]
        ):
            await asyncio.sleep(0.005)
            if self.is_restarting:
                self.is_restarting = False
                raise Unavailable("gone")
        return SourcesResponse(found=tuple(self._found(*each) for each in news))

    def _found(self, at, want):
        index = self.written.value
        if want.alloc_id in self.refused:
            return Found(at=at, index=index, is_refused=want.kind == SourceKind.VARIABLE)
        return Found(at=at, index=index, variables=(Variable(path="p", items={"v": str(index)}),))


class Node:
    def __init__(self, kind):
        self.servers = Servers()
        self.watcher = Watcher(Identity(node_id="n", secret_id="s"), self.servers, lambda: 0)
        self.key = Key(kind, "default", "p", ("job",))

    def reader(self, alloc_id):
        reader = Reader(alloc_id, "t")
        self.watcher.subscribe(reader, frozenset({self.key}))
        return reader

    async def sees(self, reader, value):
        def seen():
            found = self.watcher.values(reader).get(self.key)
            return found and (found.variables[0].items["v"] if found.variables else "nothing")

        await until(lambda: seen() == value, f"{reader.alloc_id} to see {value}")


@pytest.fixture(params=KINDS)
async def node(request, monkeypatch):
    monkeypatch.setattr(watcher, "_PAUSE_S", 0)
    node = Node(request.param)
    running = asyncio.ensure_future(node.watcher.run())
    yield node
    running.cancel()
    await asyncio.wait([running])


async def test_readers_of_one_job_share_one_question(node):
    readers = [node.reader(f"a{number}") for number in range(20)]
    await node.sees(readers[-1], "0")
    node.servers.written.notify()
    await node.sees(readers[-1], "1")
    await node.sees(node.reader("late"), "1")
    assert set(node.servers.wants) == {1}


async def test_the_refusal_of_an_allocation_that_has_ended_is_not_that_of_the_others(node):
    old, other = node.reader("old"), node.reader("other")
    await node.sees(other, "0")
    node.servers.refused.add("old")
    node.servers.written.notify()
    await node.sees(other, "1")
    node.watcher.subscribe(old, frozenset())
    await node.sees(node.reader("next"), "1")


async def test_a_replacement_asks_for_itself_after_its_predecessor_was_refused(node):
    node.servers.refused.add("old")
    await node.sees(node.reader("old"), "nothing")
    await node.sees(node.reader("next"), "0")


async def test_all_readers_learn_of_a_refusal_that_holds_for_all_in_two_rounds(node):
    node.servers.refused.update(map(str, range(20)))
    for reader in [node.reader(str(number)) for number in range(20)]:
        await node.sees(reader, "nothing")
    await until(lambda: len(node.servers.wants) == 3)
    assert node.servers.wants == [1, 20, 1]


@pytest.mark.parametrize("node", [SourceKind.VARIABLE], indirect=True)
async def test_a_refusal_is_asked_again_after_a_restart_of_the_servers(node):
    node.servers.refused.add("a")
    reader = node.reader("a")
    await node.sees(reader, "nothing")
    node.servers.refused, node.servers.is_restarting = set(), True
    await node.sees(reader, "0")
