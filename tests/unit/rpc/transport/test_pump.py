"""A peer that reads slowly, or is gone, costs no other peer anything, and its own messages keep their order."""

import asyncio

import pytest
import zmq

from daemon.rpc.transport import pump as pump_module
from daemon.rpc.transport.pump import Pump


class Sockets:
    """A pump on a ROUTER socket with short queues, and two peers that it has heard of."""

    def __init__(self, context):
        self.heard = asyncio.Queue()
        self.router = context.socket(zmq.ROUTER)
        self.router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self.router.setsockopt(zmq.SNDHWM, 2)
        self.router.bind("inproc://pump")
        self.pump = Pump(self.router, self.heard.put_nowait, on_unreachable=lambda _: None)
        self.slow, self.quick = context.socket(zmq.DEALER), context.socket(zmq.DEALER)
        for name, socket in ((b"slow", self.slow), (b"quick", self.quick)):
            socket.setsockopt(zmq.ROUTING_ID, name)
            socket.setsockopt(zmq.RCVHWM, 2)
            socket.setsockopt(zmq.RCVTIMEO, 10_000)
            socket.connect("inproc://pump")
            socket.send(b"hello")

    async def hear(self):
        return await asyncio.wait_for(self.heard.get(), 10)


@pytest.fixture
async def sockets():
    context = zmq.Context()
    made = Sockets(context)
    await made.hear()
    await made.hear()
    yield made
    made.pump.close()
    context.destroy(0)


async def test_messages_that_had_to_wait_keep_their_order(sockets):
    sent = [b"%d" % number for number in range(5000)]
    for message in sent:
        assert sockets.pump.send([b"slow", message])
    assert await asyncio.to_thread(lambda: [sockets.slow.recv() for _ in range(300)]) == sent[:300]


async def test_only_the_peer_that_does_not_read_is_given_up(sockets, monkeypatch):
    monkeypatch.setattr(pump_module, "BACKLOG_MAX", 10)
    assert not all(sockets.pump.send([b"slow", b"more"]) for _ in range(100))
    assert sockets.pump.send([b"quick", b"at once"])
    assert sockets.quick.recv() == b"at once"


async def test_a_send_that_fails_does_not_hide_what_has_arrived(sockets):
    sockets.quick.send(b"news")
    # as any send may do, this takes the signal from the socket's file descriptor
    assert sockets.router.getsockopt(zmq.EVENTS) & zmq.POLLIN
    sockets.pump.send([b"gone", b"lost"])
    assert await sockets.hear() == [b"quick", b"news"]
