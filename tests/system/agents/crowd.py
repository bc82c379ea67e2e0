"""Many nodes in one process: each with a key and a connection of its own, which it makes anew when it is lost.

`python -m tests.system.agents.crowd FIRST COUNT BEATING KEY_FILE ADDRESS...` connects nodes FIRST to FIRST + COUNT to
the first address, and to the next one when their server is gone. All enrol; those below the number BEATING also
register and beat, as real nodes do (daemon/node/heartbeat.py), in a node pool where no work is placed; the others only
keep their connection. A line with the seconds that it took is printed each time that all are there.
"""

import asyncio
import os
import random
import secrets
import sys
import time
import traceback
from pathlib import Path

import zmq

from daemon.agent.keys import AgentKeys, enroller
from daemon.agent.run import allow_files
from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import Node, NodeResources
from daemon.rpc.address import Address, parse_address
from daemon.rpc.client import patience_s
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.keys import read_keys
from daemon.rpc.timeouts import BEAT_S
from daemon.rpc.transport.curve import Credentials, public_key
from daemon.rpc.transport.link import Link

POOL = "crowd"
#: a busy server may let a newcomer wait.
CALL_S = 30.0


class Crowd:
    """All nodes of this process."""

    def __init__(self, count: int, beating: int, key_file: Path, addresses: list[Address]) -> None:
        self._count = count
        self._beating = beating
        self._keys = read_keys(key_file)
        self._addresses = addresses
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context(io_threads=1)
        self._context.set(zmq.MAX_SOCKETS, 20 * count)
        #: numbers of the nodes that the servers know.
        self._registered: set[int] = set()
        self._there = 0
        self._since_s = time.monotonic()

    async def live(self, number: int) -> None:
        """One node, for ever."""
        secret = secrets.token_bytes(32)
        servers = tuple(key.hex() for key in self._keys.server)
        keys = AgentKeys(
            credentials=Credentials(secret=secret, public=public_key(secret), servers=servers),
            joins=self._keys.join,
        )
        node = Node(
            id=f"{number:08x}-0000-4000-8000-{number:012x}",
            secret_id=secret.hex()[:36],
            name=f"crowd-{number}",
            datacenter="dc1",
            node_pool=POOL,
            attributes={ATTRIBUTE: str(LEVEL)},
            node_resources=NodeResources(cpu_shares=1000, total_cores=1, memory_mb=1000, disk_mb=1000),
        )
        source, tries, place = random.Random(number), 0, 0
        servers_count = len(self._addresses)
        while True:
            link = Link(self._context, self._addresses[place], Dispatcher(), keys.credentials, 0)
            try:
                await link.established(patience_s(1 + tries // servers_count))
                tries = 0
                await self._speak(link, keys, node, number)
            except EncampError:
                pass
            finally:
                link.close()
                await link.peer.close()
            tries, place = tries + 1, (place + 1) % servers_count
            # sleep: the backoff of a real node
            await asyncio.sleep(backoff_s(tries, first_s=0.1, max_s=2.0, random_=source))

    async def _speak(self, link: Link, keys: AgentKeys, node: Node, number: int) -> None:
        """Be a node until the connection is lost."""
        greet = enroller(lambda: keys, node.id, node.name)
        assert greet is not None
        await greet(link.peer)
        beats = number < self._beating
        if beats:
            await self._beat(link, node, number)
        self._note(1)
        try:
            while not (await asyncio.wait([link.lost], timeout=BEAT_S if beats else None))[0]:
                await self._beat(link, node, number)
        finally:
            self._note(-1)

    async def _beat(self, link: Link, node: Node, number: int) -> None:
        if number not in self._registered:
            await link.peer.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node), timeout_s=CALL_S)
            self._registered.add(number)
        beat = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)
        if (await link.peer.call(api.NODE_HEARTBEAT, beat, timeout_s=CALL_S)).register_again:
            self._registered.discard(number)

    def _note(self, change: int) -> None:
        if self._there == self._count:
            self._since_s = time.monotonic()
        self._there += change
        if self._there == self._count:
            print(f"{time.monotonic() - self._since_s:.1f}", flush=True)


async def main() -> None:
    """Until somebody ends this process."""
    allow_files()
    first, count, beating, key_file, *addresses = sys.argv[1:]
    crowd = Crowd(int(count), int(beating), Path(key_file), [parse_address(address) for address in addresses])

    def end(name: str, error: BaseException) -> None:
        """Whoever counts the nodes must not wait for one that is gone."""
        traceback.print_exception(error)
        os._exit(1)

    async with Scope("crowd", on_failure=end) as scope:
        for number in range(int(first), int(first) + int(count)):
            scope.spawn(crowd.live(number), f"node {number}")
        await scope.drain()


if __name__ == "__main__":
    asyncio.run(main())
