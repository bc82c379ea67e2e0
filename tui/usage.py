"""Meter: the CPU and memory that nodes, allocations and tasks really use, with their recent history.

Theory: servers do not know the usage, so each value costs a call to a node. Only rows on the screen are measured. A row
is measured as soon as it appears; after that, each round measures the selected row and the few with the oldest values.
"""

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from daemon.model.errors import EncampError
from tui.commands import Runner
from tui.tables import Row
lazy from daemon.api.allocs import ALLOC_STATS
lazy from daemon.api.nodes import NODE_STATS

ROUND_S = 2.0
#: rows that one round measures for the first time, and again.
NEW_MAX, AGAIN_MAX = 64, 8
TIMEOUT_S = 2.0
#: samples of one object, and objects, that are kept.
HISTORY, KEPT = 120, 2000
#: a table that is sorted by usage has this many rows: those with the largest reservations.
CANDIDATES = 100
#: the measured cells -> the cells with the reservation.
MEASURED = {"cpu_used": "cpu", "memory_used": "memory", "cpu_trend": "cpu"}
_MB = 1 << 20


class Sample(NamedTuple):
    """Percentages for a node; MHz and MB for an allocation or a task."""

    cpu: float
    memory: float


def is_measurable(row: Row) -> bool:
    """Whether this is a node that can answer, or an allocation or task that runs."""
    if "cpu" not in row:
        return False
    return row["status"] not in ("down", "disconnected") if "pool" in row else row["status"] == "running"


class Meter:
    """Owned by the application. It has a runner of its own, so that a slow node never delays an action."""

    def __init__(self, runner: Runner) -> None:
        self.runner = runner
        #: by id, the least recently measured first. Empty after a failed attempt.
        self._samples: dict[str, deque[Sample]] = {}
        self._asked: set[str] = set()

    def forget(self) -> None:
        """Discard all samples."""
        self._samples = {}

    def history(self, row: Row) -> Sequence[Sample]:
        """The samples of a row, the oldest first."""
        return self._samples.get(row["id"], ()) if is_measurable(row) else ()

    def tasks(self, alloc: Row) -> dict[str, Sample]:
        """The latest sample of each task of an allocation."""
        prefix = f"{alloc['id']}/"
        found = {key: each for key, each in self._samples.items() if key.startswith(prefix) and each}
        return {key.removeprefix(prefix): found[key][-1] for key in sorted(found)}

    def added_to(self, row: Row) -> Row:
        """The row with its measured cells; -1 means that there is no value."""
        if "cpu" not in row:
            return row
        history = self.history(row)
        cpu, memory = history[-1] if history else (-1, -1)
        return {**row, "cpu_used": cpu, "memory_used": memory, "cpu_trend": [each.cpu for each in history]}

    async def measure(self, rows: Sequence[Row], *, again: bool) -> bool:
        """One round. The first row is the selected one. `again`: not only new rows. Returns whether any was due."""
        wanted = {row.get("alloc") or row["id"]: row for row in rows if is_measurable(row)}
        due = [id_ for id_ in wanted if id_ not in self._samples][:NEW_MAX]
        if again:
            oldest = [id_ for id_ in self._samples if id_ in wanted]
            due += [*dict.fromkeys([*list(wanted)[:1], *oldest])][:AGAIN_MAX]
        # calls that wait for slow nodes must not pile up
        due = [id_ for id_ in dict.fromkeys(due) if id_ not in self._asked][
            : max(0, NEW_MAX - len(self._asked))
        ]
        self._asked.update(due)
        try:
            await asyncio.gather(*(self._measure(id_, wanted[id_]) for id_ in due))
        finally:
            self._asked.difference_update(due)
        return bool(due)

    async def _measure(self, id_: str, row: Row) -> None:
        try:
            if "pool" in row:
                host = await self.runner.ask(NODE_STATS, id=id_, timeout_s=TIMEOUT_S)
                memory = 100 * host.memory_used_bytes / max(1, host.memory_total_bytes)
                self._note(id_, Sample(host.cpu_percent, memory))
                return
            found = await self.runner.ask(ALLOC_STATS, row["namespace"], id=id_, timeout_s=TIMEOUT_S)
        except EncampError:
            # the empty cell says it; the status page of the object has the reason
            self._note(id_, None)
            return
        tasks = {
            name: Sample(each.cpu_mhz, each.memory_rss_bytes / _MB) for name, each in found.tasks.items()
        }
        for name, sample in tasks.items():
            self._note(f"{id_}/{name}", sample)
        self._note(id_, Sample(*map(sum, zip(*tasks.values(), strict=True))) if tasks else None)

    def _note(self, id_: str, sample: Sample | None) -> None:
        samples = self._samples[id_] = self._samples.pop(id_, deque(maxlen=HISTORY))
        if sample is None:
            samples.clear()
        else:
            samples.append(sample)
        if len(self._samples) > KEPT:
            del self._samples[next(iter(self._samples))]


def by_usage(rows: Sequence[Row], source: str, *, reverse: bool) -> list[Row]:
    """Rows with measured cells, sorted by one of them. Rows without a value come last. Pure."""
    source = "cpu_used" if source == "cpu_trend" else source
    values = [(row.get(source, -1), row) for row in rows]
    values.sort(key=lambda each: (each[0] < 0, -each[0] if reverse else each[0]))
    return [row for _, row in values]
