"""Methods about the agent itself: its description, metrics, stacks, and live log."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from typing import Any

from daemon.agent.logs import LEVELS, RECENT_MAX, JsonFormatter, MonitorHandler, TextFormatter
from daemon.agent.stacks import stacks
from daemon.api import catalog as api
from daemon.model.errors import InvalidInput
from daemon.rpc.dispatch import Caller, Dispatcher
from daemon.rpc.stream import Stream

#: seconds between two checks for new log lines, while a monitor is connected.
LOOK_S = 0.1


class AgentEndpoints:
    """Handlers of Agent.*."""

    def __init__(
        self,
        describe: Callable[[], api.AgentSelfResponse],
        gather: Callable[[], Coroutine[Any, Any, list[api.Figure]]],
        monitor: MonitorHandler,
    ) -> None:
        self._describe = describe
        self._gather = gather
        self._monitor = monitor

    def register_in(self, dispatcher: Dispatcher) -> None:
        """Register all handlers of this class."""
        dispatcher.serve(api.AGENT_SELF, self.self_)
        dispatcher.serve(api.AGENT_METRICS, self.metrics)
        dispatcher.serve(api.AGENT_STACKS, self.stacks)
        dispatcher.serve_stream(api.AGENT_MONITOR, self.monitor)

    async def self_(self, request: api.Query, caller: Caller) -> api.AgentSelfResponse:
        """The name, roles, configuration and statistics of this agent."""
        return self._describe()

    async def metrics(self, request: api.Query, caller: Caller) -> api.AgentMetricsResponse:
        """The current values of all metrics."""
        figures = tuple(await self._gather())
        return api.AgentMetricsResponse(index=1, timestamp_ns=time.time_ns(), figures=figures)

    async def stacks(self, request: api.Query, caller: Caller) -> api.AgentStacksResponse:
        """What the agent is doing right now."""
        return api.AgentStacksResponse(index=1, text=stacks())

    async def monitor(self, request: api.MonitorRequest, stream: Stream, caller: Caller) -> None:
        """Stream new log lines, after a few recent ones."""
        level = LEVELS.get(request.log_level.upper())
        if level is None:
            raise InvalidInput(f"unknown log level {request.log_level!r}: use one of {', '.join(LEVELS)}")
        formatter: logging.Formatter = JsonFormatter() if request.log_json else TextFormatter()
        count = max(0, self._monitor.count - (RECENT_MAX if request.recent else 32))
        while True:
            for number, record in self._monitor.since(count):
                count = number
                if record.levelno >= level:
                    await stream.send(formatter.format(record).encode() + b"\n")
            await asyncio.sleep(LOOK_S)
