"""The verdict on a round, its timeline, and the table of all rounds. Pure."""

import math
from collections.abc import Iterator
from itertools import groupby

from tests.chaos.play import Result
from tests.chaos.timeline import JOBS, Outage, Timeline
from tests.support.known_failures import KnownFailure, unexplained

#: outages that are closer than this share a line of the timeline.
_GAP_S = 10


def fixed(result: Result, known: list[KnownFailure]) -> list[KnownFailure]:
    """The entries that this round should have shown, and has not."""
    expected = [entry for entry in known if entry.round == str(result.round)]
    return [entry for entry in expected if not any(map(entry.explains, result.timeline.violations))]


def findings(result: Result, known: list[KnownFailure]) -> Iterator[str]:
    for violation in result.timeline.violations:
        entry = next((entry for entry in known if entry.explains(violation)), None)
        label = "known" if entry else "VIOLATION"
        yield f"{label}: guarantee {violation.guarantee}, {violation.check}, {violation.subject}: {violation.message}"
        if entry:
            yield f"  cause: {entry.fault}"


def history(timeline: Timeline) -> Iterator[str]:
    for time_s, text in sorted(_events(timeline)):
        yield f"{time_s:7.1f} s  {text}"


def _events(timeline: Timeline) -> Iterator[tuple[float, str]]:
    yield from timeline.remarks
    for step in timeline.steps:
        yield step.start_s, f"{step.name} begins"
        if step.end_s < math.inf:
            yield step.end_s, f"{step.name} ends"
    for message in timeline.messages:
        yield message.time_s, f"message: {message.id} {message.status}: {message.summary}"
    for violation in timeline.violations:
        yield violation.time_s, f"!! {violation.check}, {violation.subject}"
    for job in JOBS:
        for burst in _bursts(timeline.outages(job)):
            yield burst[0].start_s, f"{job} fails: {burst[0].error}"
            yield burst[-1].end_s, f"{job} has been down for {sum(outage.seconds for outage in burst):.1f} s"
        said = [health for health in timeline.health if health.job == job and job != "report"]
        for word, same in groupby(said, lambda health: health.word):
            first = next(same)
            if first is not said[0] or word != "healthy":
                yield first.time_s, f"encamp lists {job} as {word}"


def _bursts(outages: list[Outage]) -> list[list[Outage]]:
    bursts: list[list[Outage]] = []
    for outage in outages:
        if not bursts or outage.start_s > bursts[-1][-1].end_s + _GAP_S:
            bursts.append([])
        bursts[-1].append(outage)
    return bursts


def table(results: list[Result], known: list[KnownFailure]) -> Iterator[str]:
    rows = [["round", "length", *JOBS, "messages", "known", "new"]]
    for result in results:
        timeline = result.timeline
        new = len(unexplained(timeline.violations, known))
        outages = [f"{sum(outage.seconds for outage in timeline.outages(job)):.1f}" for job in JOBS]
        counts = [len(timeline.messages), len(timeline.violations) - new, new]
        rows.append([str(result.round), f"{result.seconds:.0f}", *outages, *map(str, counts)])
    width = max(len(row[0]) for row in rows)
    yield "Seconds of outage of each job, and the number of known and new violations:"
    for name, *cells in rows:
        yield name.ljust(width) + "".join(cell.rjust(9) for cell in cells)
