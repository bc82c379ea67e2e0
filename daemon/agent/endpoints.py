"""Operations about the agent itself: its description, metrics, stacks, and live log."""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from typing import Any

from daemon.agent.logs import LEVELS, RECENT_MAX, JsonFormatter, MonitorHandler, TextFormatter
from daemon.agent.stacks import stacks
from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.rpc.dispatch import Call, handles

#: seconds between two checks for new log lines, while a monitor is connected.
POLL_S = 0.1


class AgentEndpoints:
    """Handlers of Agent.*."""

    def __init__(
        self,
        describe: Callable[[], api.AgentSelfResponse],
        gather: Callable[[], Coroutine[Any, Any, list[api.Figure]]],
        monitor: MonitorHandler,
        http_url: Callable[[], str] = str,
        api_urls: Callable[[], tuple[str, ...]] = tuple,
    ) -> None:
        self._describe = describe
        self._http_url = http_url
        self._api_urls = api_urls
        self._gather = gather
        self._monitor = monitor

    @handles(api.AGENT_SELF)
    async def self_(self, request: api.Query, call: Call) -> api.AgentSelfResponse:
        """The name, roles, configuration and statistics of this agent."""
        return self._describe()

    @handles(api.AGENT_HEALTH)
    async def health(self, request: api.Query, call: Call) -> api.AgentHealthResponse:
        """Whether the roles of this agent work."""
        found = self._describe()
        has_leader = bool(found.stats.get("log", {}).get("leader"))
        return api.AgentHealthResponse(
            server=found.server,
            client=found.client,
            has_leader=has_leader,
            node_id=found.node_id,
            http_url=self._http_url(),
            api_urls=self._api_urls(),
        )

    @handles(api.AGENT_METRICS)
    async def metrics(self, request: api.Query, call: Call) -> api.AgentMetricsResponse:
        """The current values of all metrics."""
        figures = tuple(await self._gather())
        return api.AgentMetricsResponse(index=1, timestamp_ns=time.time_ns(), figures=figures)

    @handles(api.AGENT_STACKS)
    async def stacks(self, request: api.Query, call: Call) -> api.AgentStacksResponse:
        """What the agent is doing right now."""
        return api.AgentStacksResponse(index=1, text=stacks())

    @handles(api.AGENT_MONITOR)
    async def monitor(self, request: api.MonitorRequest, call: Call) -> None:
        """Stream new log lines, after a few recent ones."""
        await _send_log(self._monitor, request, call)


class NodeMonitor:
    """The handler with which the agent of a node sends its log to a server."""

    def __init__(self, monitor: MonitorHandler) -> None:
        self._monitor = monitor

    @handles(api.NODE_MONITOR)
    async def monitor(self, request: api.NodeMonitorRequest, call: Call) -> None:
        """Stream new log lines, after a few recent ones."""
        await _send_log(self._monitor, request, call)


async def _send_log(monitor: MonitorHandler, request: api.MonitorRequest, call: Call) -> None:
    level = LEVELS.get(request.log_level.upper())
    if level is None:
        raise InvalidInput(f"unknown log level {request.log_level!r}: use one of {', '.join(LEVELS)}")
    formatter: logging.Formatter = JsonFormatter() if request.log_json else TextFormatter()
    backlog = RECENT_MAX if request.recent else 32
    last_seen = max(0, monitor.count - backlog)
    if request.framed:
        await call.stream.send(b"")
    while True:
        for number, record in monitor.since(last_seen):
            last_seen = number
            if record.levelno >= level:
                line = formatter.format(record).encode() + b"\n"
                await call.stream.send(encode(api.FileFrame(data=line)) if request.framed else line)
        await asyncio.sleep(POLL_S)
