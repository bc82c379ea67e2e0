"""The socket of the Task API in a task's secrets directory."""

import asyncio
import os
import socket
from contextlib import closing
from types import SimpleNamespace

import pytest

from daemon.agent.http_channel import Channel
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner.hooks.api_socket import ApiSocketHook


def connect():
    with socket.socket(socket.AF_UNIX) as client:
        client.connect("api.sock")


@pytest.mark.parametrize("step", ["prestart", "poststart"])
async def test_a_start_or_a_recovery_replaces_what_is_there_and_the_end_closes_it(
    tmp_path, monkeypatch, step
):
    layout, woken, target = AllocLayout(tmp_path, "a"), asyncio.Event(), tmp_path / "private"
    layout.secrets("t").mkdir(parents=True)
    monkeypatch.chdir(layout.secrets("t"))
    target.touch(0o600)
    os.symlink(target, "api.sock")
    with closing(Channel(woken.set)) as channel:
        hook = ApiSocketHook(
            SimpleNamespace(name="t", layout=layout, deps=SimpleNamespace(serve_api=channel.add))
        )
        await getattr(hook, step)(None)
        assert (os.lstat("api.sock").st_mode & 0o777, target.stat().st_mode & 0o777) == (0o666, 0o600)
        assert not woken.is_set()
        connect()
        await asyncio.wait_for(woken.wait(), 30)
        await hook.stop()
        with pytest.raises(ConnectionRefusedError):
            connect()
