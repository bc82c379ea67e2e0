"""Tells a container that has finished from one that a restart of the engine has stopped. Both may exit with 0.

Theory: Docker does not say when it has started, but keeps its latest events in memory. If it has none from before the
container's end, not even that of its start, and has not dropped any, then it has restarted.
"""

import asyncio
from datetime import datetime
from typing import Any

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.facts import is_podman
from plugins.docker_driver.logframes import stamp_to_unix

#: fewer than the 256 that Docker keeps.
_EVENTS_MAX = 200
_READ_S = 120.0


async def has_restarted(engine: Engine, inspected: dict[str, Any]) -> bool:
    """Whether the engine has restarted since the end of a container, and stops containers when it does.

    Raises: EngineError, TimeoutError.
    """
    if await _count_events(engine, stamp_to_unix(inspected["State"]["FinishedAt"]), 1):
        return False
    info = await engine.ask_json("/info")
    if is_podman(info) or info.get("LiveRestoreEnabled"):
        return False
    now = f"{datetime.fromisoformat(info['SystemTime']).timestamp():.6f}"
    return await _count_events(engine, now, _EVENTS_MAX) < _EVENTS_MAX


async def _count_events(engine: Engine, until: str, most: int) -> int:
    count = 0
    async with (
        asyncio.timeout(_READ_S),
        engine.stream("GET", "/events", query={"since": 1, "until": until}) as stream,
    ):
        async for _ in stream.json_lines():
            if (count := count + 1) == most:
                break
    return count
