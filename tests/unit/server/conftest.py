"""Fixtures of the server tests."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit


@pytest.fixture
async def kit() -> AsyncIterator[Kit]:
    # the nodes of these tests send no heartbeats, and must not expire on a busy machine
    kit = await Kit(ServerConfig(data_dir=None, heartbeat_expiry_s=600.0)).start()
    yield kit
    await kit.close()
