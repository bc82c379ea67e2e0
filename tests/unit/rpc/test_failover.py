"""How long a client spends on a server that does not serve it."""

import asyncio
import socket

import pytest

from daemon.model.errors import Unavailable
from daemon.rpc.address import Address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.failover import Failover
from daemon.rpc.transport.link import Link


def test_without_any_leader_a_client_changes_servers_less_and_less_often():
    failover = Failover()
    assert [second for second in range(100) if failover.should_switch(second)] == [0, 1, 3, 7, 15, 31, 61, 91]


def test_a_client_that_was_served_leaves_the_next_lost_server_at_once():
    failover = Failover()
    for second in range(100):
        failover.should_switch(second)
    failover.reset()
    assert [second for second in range(100, 105) if failover.should_switch(second)] == [100, 101, 103]


def test_only_two_late_answers_in_a_row_are_a_reason_to_leave():
    failover = Failover()
    assert not failover.should_switch_after_timeout(0)
    failover.reset()
    assert [failover.should_switch_after_timeout(second) for second in (3, 6, 9, 12)] == [
        False,
        True,
        False,
        True,
    ]


async def test_the_time_for_a_slow_handshake_is_not_spent_on_a_machine_that_is_off(monkeypatch):
    """A socket whose queue is full ignores connections, as such a machine does."""
    monkeypatch.setattr("daemon.rpc.transport.link._TCP_CONNECT_MS", 100)
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
        Link.context() as context,
    ):
        link = Link(context, Address("tcp", f"127.0.0.1:{full.getsockname()[1]}"), Dispatcher(), None, 0)
        try:
            with pytest.raises(Unavailable, match="nothing responds"):
                await link.established(10)
        finally:
            link.close()
            await link.peer.close()


async def test_a_server_that_has_begun_the_handshake_gets_the_whole_time_again():
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as slow, Link.context() as context:
        link = Link(context, Address("tcp", f"127.0.0.1:{slow.getsockname()[1]}"), Dispatcher(), None, 0)
        try:
            with slow.accept()[0] as connection:
                waiting = asyncio.ensure_future(link.established(0.5))
                await asyncio.wait([waiting], timeout=0.2)
                spoke_s = loop.time()
                connection.sendall(b"\xff")
                is_in_time = not waiting.done()
                with pytest.raises(Unavailable, match="no response"):
                    await waiting
                assert loop.time() - spoke_s > 0.45 or not is_in_time
        finally:
            link.close()
            await link.peer.close()
