"""Describes the changes during a drain, as lines for a person. Pure.

Theory: the caller passes the node and its allocations after each read. The watch returns what is new, and regularly
what the drain still waits for. It mentions only allocations that were present at its first step, or that came later.
"""

import shlex
from collections import Counter
from collections.abc import Callable, Sequence

from daemon.cli.following.watch import LINES_MAX, Line
from daemon.cli.terminal.text import job_name, many, short, span
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.node import DrainStrategy, Node

#: seconds between two lines about what the drain waits for.
REMIND_S = 30.0
#: an allocation that is still running so many seconds after it was marked for migration has no other place.
STUCK_S = 5.0


class DrainWatch:
    """Reports changes; `drained` and `empty` show the progress."""

    def __init__(
        self, *, verbose: bool = False, is_replaced: Callable[[Allocation], bool] = lambda _: False
    ) -> None:
        """`is_replaced`: whether an allocation that still runs has a replacement, as with start-first."""
        self._is_replaced = is_replaced
        self._verbose = verbose
        self._strategy: DrainStrategy | None = None
        self._said: dict[str, tuple[str, bool, str]] = {}
        self._reminded_s: float | None = None
        #: allocation that must move -> time since when it waits for a new place.
        self._since_s: dict[str, float] = {}
        self._stuck = 0
        #: when to say that the drain waits for data; None: something still runs.
        self._data_due_s: float | None = None
        #: the drain is over, whatever its outcome.
        self.drained = False
        #: everything that must stop on the node has stopped.
        self.empty = False
        #: "complete", "canceled", or "" when the node was not draining at all.
        self.outcome = ""

    def step(self, node: Node, allocs: Sequence[Allocation], now_ns: int) -> list[Line]:
        """Lines for all changes since the last step."""
        lines = self._node(node, now_ns)
        lines += self._allocs(allocs)
        leaving = [alloc for alloc in allocs if not alloc.client_terminal]
        if node.drain_strategy is not None and node.drain_strategy.ignore_system_jobs:
            leaving = [alloc for alloc in leaving if alloc.job_type != "system"]
        if self.drained:
            # the drain does not stop everything: ignored system jobs stay, and after a cancelled drain all that still
            # runs
            leaving = [
                alloc for alloc in leaving if alloc.server_terminal or alloc.desired_transition.migrate
            ]
            self.empty = not leaving
        elif leaving:
            lines += self._remind(node, leaving, now_ns)
        elif any(alloc.next_allocation for alloc in allocs):
            lines += self._remind_of_data(now_ns / NS_PER_S)
        return lines

    def _remind_of_data(self, now_s: float) -> list[Line]:
        if self._data_due_s is None:
            self._data_due_s = now_s + STUCK_S
        if now_s < self._data_due_s:
            return []
        self._data_due_s = now_s + REMIND_S
        return [
            Line(
                "Keep the machine running: replacements that migrate their disks from it have not started yet"
            )
        ]

    def _node(self, node: Node, now_ns: int) -> list[Line]:
        before, self._strategy = self._strategy, node.drain_strategy
        id_ = short(node.id, self._verbose)
        if node.drain_strategy is not None:
            if before is None:
                return [
                    Line(
                        f'Node "{id_}" is draining; {deadline_words(node.drain_strategy, now_ns)}', info=True
                    )
                ]
            if before != node.drain_strategy:
                words = deadline_words(node.drain_strategy, now_ns)
                return [Line(f'Node "{id_}" drain updated: {words}', info=True)]
            return []
        if self.drained:
            return []
        self.drained = True
        self.outcome = node.last_drain.status if node.last_drain is not None else ""
        if self.outcome == "complete":
            return [Line(f'Drain complete for node "{id_}"', info=True)]
        if self.outcome:
            return [Line(f'The drain of node "{id_}" was {self.outcome}', info=True)]
        return [Line(f'Node "{id_}" is not draining', info=True)]

    def _allocs(self, allocs: Sequence[Allocation]) -> list[Line]:
        lines: list[Line] = []
        hidden = 0
        for alloc in sorted(allocs, key=lambda each: (each.job_id, each.name, each.create_index)):
            now = (str(alloc.client_status), alloc.desired_transition.migrate, str(alloc.desired_status))
            before = self._said.get(alloc.id)
            self._said[alloc.id] = now
            if before == now or (before is None and (alloc.terminal or not now[1])):
                continue
            words = self._change(before, now)
            if len(lines) >= LINES_MAX:
                hidden += 1
            elif words:
                lines.append(Line(f'Alloc "{short(alloc.id, self._verbose)}" ({alloc.name}) {words}'))
        if hidden:
            lines.append(Line(f"... and {many(hidden, 'more allocation')} changed"))
        return lines

    def _change(self, before: tuple[str, bool, str] | None, now: tuple[str, bool, str]) -> str:
        parts = []
        if now[1] and (before is None or not before[1]):
            parts.append("marked for migration")
        if before is not None and before[2] == "run" != now[2] and before[0] == now[0]:
            parts.append("draining")
        if before is not None and before[0] != now[0]:
            parts.append(f"status {before[0]} -> {now[0]}")
        return ", ".join(parts)

    def _remind(self, node: Node, leaving: Sequence[Allocation], now_ns: int) -> list[Line]:
        now_s = now_ns / NS_PER_S
        stuck = self._without_place(leaving, now_s)
        if len(stuck) > self._stuck:
            self._reminded_s = None
        self._stuck = len(stuck)
        if self._reminded_s is not None and now_s - self._reminded_s < REMIND_S:
            return []
        self._reminded_s = now_s
        stopping = sum(alloc.server_terminal for alloc in leaving)
        waiting = Counter(
            f'"{alloc.job_id}"'
            for alloc in leaving
            if not alloc.server_terminal and not alloc.desired_transition.migrate
        )
        text = f"{many(len(leaving), 'allocation')} left"
        if stopping:
            text += f", {stopping} stopping"
        if waiting:
            jobs = ", ".join(f"{count} of {job}" for job, count in waiting.most_common(5))
            more = f" and {many(len(waiting) - 5, 'more job')}" if len(waiting) > 5 else ""
            text += f"; not moved yet: {jobs}{more}"
        assert node.drain_strategy is not None
        lines = [Line(f"{text}; {deadline_words(node.drain_strategy, now_ns)}")]
        if replaced := [each for each in stuck if self._is_replaced(each)]:
            names = ", ".join(each.name for each in replaced[:5])
            lines.append(Line(f"Waiting for a healthy replacement (start-first): {names}"))
            stuck = [each for each in stuck if each not in replaced]
        if stuck:
            places = Counter(
                job_name(alloc.job_id, alloc.namespace, is_qualified=alloc.namespace != "default")
                for alloc in stuck
            )
            named = ", ".join(f'{count} of "{job}"' for job, count in places.most_common(5))
            named += f" (`encamp job why {shlex.quote(next(iter(places)))}` says why)"
            if node.drain_strategy.move_volumes:
                return [*lines, Line(f"Waiting for a volume to move, or for another node: {named}")]
            lines.append(
                Line(
                    f"No other node can run {named}: "
                    "such allocations keep running here until they can be placed"
                    + (", or until the deadline" if node.drain_strategy.force_deadline_ns else "")
                    + ". Volumes move only with -move-volumes"
                )
            )
        return lines

    def _without_place(self, leaving: Sequence[Allocation], now_s: float) -> list[Allocation]:
        """Allocations that were marked for migration STUCK_S ago or earlier, and still have no replacement."""
        waiting = [each for each in leaving if each.desired_transition.migrate and not each.server_terminal]
        self._since_s = {each.id: self._since_s.get(each.id, now_s) for each in waiting}
        return [each for each in waiting if now_s - self._since_s[each.id] >= STUCK_S]


def deadline_words(strategy: DrainStrategy, now_ns: int) -> str:
    """The time that the drain still waits, in words."""
    if strategy.deadline_ns < 0:
        return "all allocations must stop immediately"
    if not strategy.force_deadline_ns:
        return "without deadline"
    left_s = (strategy.force_deadline_ns - now_ns) / NS_PER_S
    return f"the deadline is in {span(left_s)}" if left_s > 0 else "the deadline has passed"
