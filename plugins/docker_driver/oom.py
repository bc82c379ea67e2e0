"""Finds the OOM kills that the inspection of a container does not show.

Theory: containerd reports an OOM kill and the exit separately, in either order. If the exit comes first, Docker may
never set `OOMKilled`, but it still publishes the event.
"""

import asyncio
import json
from contextlib import suppress
from typing import Any

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.logframes import stamp_to_unix
from plugins.docker_driver.stream import EngineDown, EngineError

#: on an overloaded machine, the event follows the exit by about 0.1 s.
_AFTER_SIGKILL_S = 1.0
#: every other exit waits so long. Its process has outlived the kill, so the event has a head start.
_AFTER_EXIT_S = 0.1
_ANSWER_S = 5.0


async def has_oom_event(engine: Engine, inspected: dict[str, Any], *, was_killed: bool) -> bool:
    """Whether the engine has reported an OOM kill in a container's last run, or does so within a moment."""
    since = stamp_to_unix(inspected["State"]["StartedAt"])
    filters = json.dumps({"container": [inspected["Id"]], "event": ["oom"]})
    # the exit must be reported even if the engine has gone, or a proxy forbids its events
    with suppress(EngineDown, EngineError, TimeoutError):
        async with (
            asyncio.timeout(_ANSWER_S),
            engine.stream("GET", "/events", query={"since": since, "filters": filters}) as stream,
            asyncio.timeout(_AFTER_SIGKILL_S if was_killed else _AFTER_EXIT_S),
        ):
            async for _ in stream.json_lines():
                return True
    return False
