"""The controller of mass losses: paces the replacement of work when many nodes vanish at once, by `rules.py`.

Theory: nodes are marked as lost without delay, and the same log entry says which of them are held. This controller
releases them when they are due, and writes the evaluations of their jobs into the same entry. A node that is back is
not held any more. Without held nodes there is nothing to do.
"""

import logging
from collections.abc import Sequence
from dataclasses import replace

from daemon.model.node import Node
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.mass_loss.rules import MINUTE_NS, headroom, losses, per_minute, release_times
from daemon.server.controllers.subscriptions import Changed, Subscription, on_nodes, on_topic
from daemon.server.nodes import evals
from daemon.state.commands.nodes import NodesRelease

log = logging.getLogger("encamp.server")

#: time between two passes while nodes are held.
INTERVAL_S = 1.0
#: nodes in one log entry; other tasks of the event loop run between two entries.
RELEASED_AT_ONCE = 64


class MassLossController(Controller):
    """Holds lost nodes, and releases them at a steady rate."""

    work = "mass losses"
    failure = "replacing the allocations of lost nodes failed and will be retried"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._held: set[str] = set()
        #: when the work of nodes was replaced that have come back while others wait. The state forgets that.
        self._released_ns: list[int] = []
        self._is_active = False
        #: since the mass loss began, or since this server leads: held nodes that came back, and that were released.
        self._returned = self._released = 0

    @property
    def _share(self) -> int:
        return self._context.state.scheduler_config.mass_loss_share_percent

    def holds(self, nodes: Sequence[Node], now_ns: int) -> set[str]:
        """The ids of those among these silent nodes whose work is not replaced yet."""
        state = self._context.state
        already_held = {node.id for node in nodes if node.held}
        if not self._share:
            return already_held
        newly_lost = sorted(node.id for node in nodes if not node.lost)
        replaced_at_once = headroom(losses(state.nodes(), now_ns), self._share)
        return already_held.union(newly_lost[replaced_at_once:])

    # ---- following the state ----

    def subscriptions(self) -> list[Subscription]:
        return [on_nodes(self._observe_nodes), on_topic("settings", self._observe_settings)]

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Track the held nodes, whose replacement is put off, and count those that were released or have returned."""
        was_active = bool(self._held)
        for before, after in nodes:
            if after is not None and after.held:
                self._held.add(after.id)
            elif before is not None and before.held:
                self._held.discard(before.id)
                if after is not None and after.lost:
                    self._released += 1
                else:
                    self._returned += 1
            elif was_active and before is not None and before.released_at_ns:
                # a returning node loses its release time, which the rate limit still needs
                is_back = after is not None and not after.lost
                if is_back:
                    self._released_ns.append(before.released_at_ns)
        # wake only when a mass loss begins or ends: each pass reads all nodes, and thousands may return one by one
        if was_active != bool(self._held):
            self.wake()

    def _observe_settings(self) -> None:
        """Apply a new share to the held nodes at once."""
        if self._held:
            self.wake()

    def reset(self) -> None:
        """Read the whole state."""
        self._held = {node.id for node in self._context.state.nodes() if node.held}

    # ---- releasing ----

    async def reconcile(self) -> float | None:
        """Release the held nodes that are due."""
        self._log_transition()
        if self._held:
            await self._release()
        return INTERVAL_S if self._held else None

    async def _release(self) -> None:
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        lost = losses(state.nodes(), now_ns)
        # released nodes that have returned still count against the rate limit. Otherwise each return would
        # release another node, which is probably about to return too
        self._released_ns = [at_ns for at_ns in self._released_ns if at_ns > now_ns - MINUTE_NS]
        lost = replace(lost, released=tuple(sorted((*lost.released, *self._released_ns))))
        times = release_times(lost, self._share, now_ns)
        due = [node_id for node_id, due_ns in times.items() if due_ns <= now_ns]
        for start in range(0, len(due), RELEASED_AT_ONCE):
            await self._attempt_for_nodes(due[start : start + RELEASED_AT_ONCE], self._release_nodes)

    async def _release_nodes(self, node_ids: list[str]) -> None:
        nodes = [node for id_ in node_ids if (node := self._context.state.node(id_))]
        command = NodesRelease(
            time_ns=self._context.clock.now_ns(),
            node_ids=tuple(node.id for node in nodes),
            evaluations=evals.for_nodes(self._context, nodes),
        )
        await self._context.propose(command)

    def _log_transition(self) -> None:
        """Log once that a mass loss has begun, and that it is over."""
        if bool(self._held) == self._is_active:
            return
        self._is_active = bool(self._held)
        if not self._is_active:
            log.warning(
                "the mass loss of nodes is over: of the nodes with delayed replacements, %d reconnected, and "
                "the allocations of %d were replaced",
                self._returned,
                self._released,
            )
            return
        self._returned = self._released = 0
        loss = losses(self._context.state.nodes(), self._context.clock.now_ns())
        log.warning(
            "mass loss of nodes: %d of %d were lost; from now on the allocations of at most %d nodes a "
            "minute are replaced (mass_loss_share_percent is %d); `encamp operator scheduler set-config "
            "-mass-loss-share 0` replaces all of them at once",
            loss.gone,
            loss.nodes,
            per_minute(loss.nodes, self._share),
            self._share,
        )
