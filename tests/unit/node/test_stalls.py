"""Which real connections to an instance count as waiting for a response."""

import asyncio
import socket
from contextlib import ExitStack

import pytest

from daemon.model.ingress import Upstream
from daemon.node import stalls
from plugins.python_command import find_program

pytestmark = [pytest.mark.real_time, pytest.mark.skipif(not find_program("ss"), reason="needs iproute2")]


@pytest.mark.parametrize(
    ("exchange", "expected"),
    [
        pytest.param([], (0, 0), id="unused"),
        pytest.param(["request"], (1, 1), id="a hang"),
        pytest.param(["request", "response"], (0, 0), id="a download"),
        pytest.param(["upgrade"], (0, 0), id="a WebSocket that is accepted at once"),
        pytest.param(["request", "response", "request"], (1, 0), id="a hang on a reused connection"),
    ],
)
async def test_a_connection(exchange, expected, monkeypatch):
    monkeypatch.setattr(stalls, "SILENCE_MS", 10)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        proxy = stack.enter_context(socket.create_connection(listener.getsockname()))
        instance = stack.enter_context(listener.accept()[0])
        for message in exchange:
            if message in ("request", "upgrade"):
                proxy.sendall(b"data")
                instance.recv(4)
            if message in ("response", "upgrade"):
                instance.sendall(b"data")
                proxy.recv(4)
            await asyncio.sleep(0.05)  # sleep: the kernel's clock must advance
        instances = [Upstream(*listener.getsockname()), Upstream("::1", 1)]
        assert await stalls.stalls_of(instances) == expected
        monkeypatch.setattr(stalls, "SILENCE_MS", 600_000)
        assert await stalls.stalls_of(instances) == (0, 0)
