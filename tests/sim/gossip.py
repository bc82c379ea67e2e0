"""The servers' gossip over the simulated network: packets as datagrams, and one frame in each direction for streams."""

import asyncio

from gossip import LAN, WAN, Config, Gossip
from gossip.errors import DecodeError
from gossip.shell.transport import UNANSWERED, StreamFailed
from gossip.wire.stream import FrameReader
from tests.sim.process import CURRENT


class SimGossip:
    """As gossip.shell.udp.UdpTransport, for the current process."""

    streams_refused = 0

    def __init__(self, world, address):
        self._world = world
        self._address = address
        self.process = CURRENT.get()

    async def open(self, on_packet, on_frame, head):
        self._on_packet, self._on_frame, self._head = on_packet, on_frame, head
        self._world.gossip[self._address] = self
        return self._address

    def _other(self, address):
        other = self._world.gossip.get(address)
        return other if other is not None and other.process.alive else None

    def send(self, address, data):
        other = self._other(address)
        if other is not None:
            here, there = self.process.machine.name, other.process.machine.name
            receive = self._world.into(other.process, other._on_packet)
            self._world.network.post(here, there, receive, data, self._address)
        return True

    def drain(self):
        pass

    async def exchange(self, address, data, timeout_s):
        world, loop = self._world, self._world.loop
        other, answer = self._other(address), loop.create_future()
        if other is None:
            raise StreamFailed("cannot connect: nobody listens there")
        here, there = self.process.machine.name, other.process.machine.name

        def back(reply):
            world.later(world.network.delay_s(there, here), arrive, reply)

        def arrive(reply):
            if world.network.is_open(there, here) and not answer.done():
                world.into(self.process, settle)(reply)

        def settle(reply):
            if not answer.done():
                answer.set_result(reply)

        def request():
            if world.network.is_open(here, there):
                world.into(other.process, other._serve)(data, self._address, back)

        world.later(world.network.delay_s(here, there), request)
        await asyncio.wait([answer], timeout=timeout_s)
        if not answer.done():
            raise StreamFailed(f"no response within {timeout_s:.1f} s")
        frame = self._frame(answer.result() or b"")
        if frame is None:
            raise StreamFailed(UNANSWERED)
        return frame

    def _serve(self, data, source, back):
        async def serve():
            frame = self._frame(data)
            back(None if frame is None else await self._on_frame(frame, source))

        self._world.loop.create_task(serve())

    def _frame(self, data):
        try:
            return FrameReader(self._head).feed(data)
        except DecodeError:
            return None

    async def close(self):
        if self._world.gossip.get(self._address) is self:
            del self._world.gossip[self._address]


def sim_gossip(world, host, region, *, is_wide=False):
    """Makes the member of a server's pool (daemon.server.cluster.gossip_pool.MakeGossip); `is_wide`: that of all
    regions."""
    port = 4649 if is_wide else 4648

    async def make(name, tags, admit):
        config = Config(
            name=name,
            member_id=name,
            host=host,
            port=port,
            label="encamp regions" if is_wide else f"encamp region {region}",
            timing=WAN if is_wide else LAN,
            tags=tags,
        )
        seed = CURRENT.get().random.getrandbits(64)
        return Gossip(config, transport=SimGossip(world, (host, port)), seed=seed, admit=admit)

    return make
