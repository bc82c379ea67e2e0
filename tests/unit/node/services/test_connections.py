"""A node sees the connections that clients have open to a port."""

import os
import socket

import pytest

from daemon.node.services.connections import Listener, has_connections


@pytest.mark.parametrize("pid", [0, os.getpid()], ids=["node", "process"])
async def test_a_connection_counts_until_it_is_closed(pid):
    family = socket.AF_INET6 if pid and socket.has_dualstack_ipv6() else socket.AF_INET
    host = "::ffff:127.0.0.1" if family == socket.AF_INET6 else "127.0.0.1"
    with socket.create_server((host, 0), family=family, dualstack_ipv6=family == socket.AF_INET6) as server:
        port = server.getsockname()[1]
        listeners = [Listener(port, namespace="/nonexistent"), Listener(port, pid=pid)]
        assert not await has_connections(listeners)
        with socket.create_connection(("127.0.0.1", port)), server.accept()[0]:
            assert await has_connections(listeners)
        assert not await has_connections(listeners)
