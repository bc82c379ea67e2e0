"""One connection to a server, at the moment when the server closes it."""

import asyncio
import time

import pytest
import zmq

from daemon.model.errors import Unavailable
from daemon.rpc.address import parse_address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import PARTS_MAX, Header, Kind
from daemon.rpc.transport.link import Link

pytestmark = pytest.mark.real_time


@pytest.mark.thorough
async def test_messages_that_have_arrived_are_read_whole_after_the_server_has_closed() -> None:
    """ZeroMQ aborts the process if it discards the connection's queue between two parts of a message."""
    server_context = zmq.Context()
    server = server_context.socket(zmq.ROUTER)
    port = server.bind_to_random_port("tcp://127.0.0.1")
    sizes, all_read = [], asyncio.Event()

    class Recording(Link):
        def _on_message(self, parts: list[bytes]) -> None:
            if not sizes:
                # the loop is blocked, so the connection ends while the socket is being drained
                server.send_multipart([identity, *[b"x"] * PARTS_MAX])
                server.close(5000)
                server_context.term()
                assert self._monitor.poll(5000)
                time.sleep(0.05)  # ZeroMQ reports the end a moment before it acts on it
            else:
                all_read.set()
            sizes.append(len(parts))

    context = Link.context()
    link = Recording(context, parse_address(f"127.0.0.1:{port}"), Dispatcher(), None, 0)
    try:
        await link.established(10)
        link._send(Header(Kind.PING, False, 0), b"")
        identity, *_ = await asyncio.to_thread(server.recv_multipart)
        server.send_multipart([identity, b"first"])
        await asyncio.wait_for(all_read.wait(), 10)
        assert sizes == [1, PARTS_MAX]
        assert isinstance(await asyncio.wait_for(link.lost, 10), Unavailable)
    finally:
        link.close()
        await link.peer.close()
        context.term()
