"""Telemetry: measures the agent, and reports to systemd and to whoever asks."""

import logging
import time
from collections.abc import Callable

from daemon.agent.loop_lag import LoopLag
from daemon.agent.metrics import gather
from daemon.agent.metrics.names import figure
from daemon.agent.notify import Notifier
from daemon.aio.scope import Scope
from daemon.api.agent import Figure
from daemon.config.settings import AgentConfig
from daemon.model.errors import EncampError
from daemon.model.wording import many
lazy from daemon.node.agent import NodeAgent
lazy from daemon.server.server import Server
lazy from encamp import __version__

log = logging.getLogger("encamp.agent")

#: time between two status lines for systemd.
STATUS_S = 5.0
#: while the agent starts, systemd is asked every STATUS_S to wait for another such time.
START_S = 120.0
#: which roles the agent has at the moment.
Roles = Callable[[], tuple["Server | None", "NodeAgent | None"]]


class Telemetry:
    """Owned by the agent; begins before everything else and ends last."""

    def __init__(
        self,
        config: AgentConfig,
        notifier: Notifier,
        roles: Roles,
        certificate_expires_ns: Callable[[], int] = int,
    ) -> None:
        self._certificate_expires_ns = certificate_expires_ns
        self._config = config
        self._notifier = notifier
        self._roles = roles
        self._pulse = LoopLag(self._beat)
        self._scope = Scope("telemetry")
        self._started_s = self._told_at_s = time.monotonic()
        self._is_up = False

    def start(self) -> None:
        """Begin to measure."""
        self._scope.spawn(self._pulse.run(), "pulse")

    def up(self) -> None:
        """The agent is up."""
        self._is_up = True
        self._notifier.status(self.summary())

    async def gather(self) -> list[Figure]:
        """The current values of all metrics."""
        config = self._config
        server, node = self._roles()
        found = [figure("encamp_info", 1, __version__, config.region, config.datacenter)]
        found += gather.of_process(self._pulse, self._started_s)
        if expires_ns := self._certificate_expires_ns():
            found.append(figure("encamp_certificate_remaining_seconds", expires_ns / 1e9 - time.time()))
        if server is not None:
            found += await gather.of_server(server, config.telemetry.max_jobs)
        if node is not None:
            found += await gather.of_node(node, with_tasks=config.telemetry.publish_allocation_metrics)
        return found

    def summary(self) -> str:
        """One line that says what the agent does."""
        server, node = self._roles()
        parts = []
        # a server that is closing has no log
        if server is not None and (status := server.stats()["log"]):
            role = "leader" if status["role"] == "leader" else "follower" if status["leader"] else "no leader"
            nodes = sum(1 for _ in server.context.state.nodes())
            parts.append(f"server ({role}): {many(nodes, 'node')}")
        if node is not None:
            running = sum(not runner.done.is_set() for runner in node.runners.values())
            reached = "" if node.ready.is_set() else ", no server has responded yet"
            parts.append(f"node: {many(running, 'allocation')}{reached}")
        return "; ".join(parts)

    def _beat(self) -> None:
        self._notifier.alive()
        now_s = time.monotonic()
        if now_s - self._told_at_s < STATUS_S:
            return
        self._told_at_s = now_s
        if not self._is_up:
            self._notifier.extend_timeout(START_S)
            return
        try:
            self._notifier.status(self.summary())
        except EncampError as error:
            log.debug("no status line: %s", error)

    async def close(self) -> None:
        """Stop all of it. Idempotent."""
        await self._scope.close()
