"""What a configured address stands for."""

import asyncio
import socket

import pytest

from daemon.rpc.discovery import resolve, resolve_all


@pytest.mark.parametrize(
    ("said", "found"),
    [
        ("10.0.0.1", ("10.0.0.1:4647",)),
        ("10.0.0.1:99", ("10.0.0.1:99",)),
        ("[::1]:99", ("[::1]:99",)),
        ("tcp://10.0.0.1", ("10.0.0.1:4647",)),
        ("", ("",)),
    ],
)
async def test_addresses_need_no_look_up(said, found):
    assert await resolve(said) == found


async def test_a_name_may_stand_for_several_machines(monkeypatch):
    async def look_up(host, port, **kind):
        if host != "servers.example":
            raise socket.gaierror("unknown")
        return [(0, 0, 0, "", (f"10.0.0.{last}", port)) for last in (1, 2, 1)]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
    assert await resolve("servers.example") == ("10.0.0.1:4647", "10.0.0.2:4647")
    assert await resolve("gone.example:5") == ("gone.example:5",)
    assert await resolve_all(["10.0.0.2:4647", "servers.example"]) == ("10.0.0.2:4647", "10.0.0.1:4647")
