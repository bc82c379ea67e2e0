"""Why a container was killed, against a socket that plays an engine whose inspection does not say."""

import asyncio
import json
import logging

import pytest

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import Address
from plugins.docker_driver.tracked import HandleState, Tracked
from plugins.driver import LogConfig

OK = b"HTTP/1.0 200 OK\r\n\r\n"
OOM_EVENT = OK + b'{"Action": "oom"}\n'
FORBIDDEN = b"HTTP/1.0 403 Forbidden\r\nContent-Length: 0\r\n\r\n"


async def result_of(exit_code, events, directory):
    async def respond(reader, writer):
        if b"/events" in await reader.readuntil(b"\r\n\r\n"):
            writer.write(events)
            await reader.read()
        else:
            ended = {"ExitCode": exit_code, "OOMKilled": False, "FinishedAt": "2026-01-01T00:00:00Z"}
            writer.write(
                OK + json.dumps({"Id": "a", "State": ended | {"StartedAt": "2027-01-01T00:00:00Z"}}).encode()
            )
        writer.close()

    logs = LogConfig(dir=str(directory))
    state = HandleState(container_id="a", name="a", task="a", image_id="", tty=False, logs=logs)
    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        engine = Engine(Address(url=f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"))
        try:
            return await Tracked(engine, "a", state, None, logging.getLogger(), has_daemon=True).wait()
        finally:
            await engine.close()


@pytest.mark.parametrize(
    ("exit_code", "events", "is_oom"),
    [
        pytest.param(137, OOM_EVENT, True, id="a late event"),
        pytest.param(137, OK, False, id="no event"),
        pytest.param(137, FORBIDDEN, False, id="events are forbidden"),
        pytest.param(137, OK + b"{\n", False, id="a broken stream"),
        pytest.param(143, OOM_EVENT, False, id="another signal"),
        pytest.param(0, OOM_EVENT, False, id="a child was killed"),
    ],
)
async def test_an_oom_event_after_the_exit_explains_a_kill(exit_code, events, is_oom, tmp_path):
    result = await result_of(exit_code, events, tmp_path)
    assert (result.exit_code, result.oom_killed) == (exit_code, is_oom)
    assert result.oom_kills == (events == OOM_EVENT)
