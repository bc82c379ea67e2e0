"""Calls to a server that misbehaves."""

import asyncio

import pytest

from daemon.node.grpc.client import Address, call
from daemon.node.grpc.codec import Message
from daemon.node.grpc.errors import GrpcError


class Empty(Message, frozen=True):
    pass


async def test_a_connection_that_closes_at_once_is_unavailable(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with await asyncio.start_unix_server(lambda _, writer: writer.close(), "sock"):
        for _ in range(40):
            with pytest.raises(GrpcError) as raised:
                await call(Address(path="sock"), "/a.B/C", Empty(), Empty, timeout_s=30)
            assert raised.value.code == "UNAVAILABLE"
