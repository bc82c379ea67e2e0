"""A client that has lost its network loses its connection, and one that only pauses keeps it."""

import asyncio
import ctypes
import socket
import struct

import pytest

from daemon.http import connections

SO_ATTACH_FILTER = 26


def drop_all_packets(client):
    reject = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    client.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(reject)))


async def is_aborted(*, has_vanished):
    accepted = asyncio.Queue()
    server = await asyncio.start_server(lambda _, writer: accepted.put_nowait(writer), "127.0.0.1")
    with socket.create_connection(server.sockets[0].getsockname()) as client:
        writer = await accepted.get()
        if has_vanished:
            drop_all_packets(client)
        writer.write(b"ping" if has_vanished else bytes(20_000_000))
        for _ in range(600 if has_vanished else 30):
            await asyncio.sleep(0.05)
            connections.abort_vanished([writer])
            if writer.is_closing():
                break
        was_aborted = writer.is_closing()
        writer.transport.abort()
    server.close()
    return was_aborted


@pytest.mark.parametrize("has_vanished", [True, False])
def test_only_a_client_that_answers_no_packet_is_dropped(monkeypatch, has_vanished):
    """The kernel's timers cannot be virtual."""
    monkeypatch.setattr(connections, "RETRANSMITS_MAX", 2)
    assert asyncio.run(is_aborted(has_vanished=has_vanished)) == has_vanished
