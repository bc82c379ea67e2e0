"""Views of the usage history and of recommendations. Pure."""

from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import asdict

from daemon.api.usage import (
    MissingNode,
    Recommendation,
    RecommendResponse,
    UsageMark,
    UsageResponse,
    UsageSeries,
)
from daemon.cli.terminal.chart import LIMIT, MARKS, PEAK, RESERVED, Value, chart
from daemon.cli.terminal.text import (
    Cell,
    Drawing,
    Report,
    Spans,
    Styled,
    clean,
    iso,
    many,
    section,
    size,
    span,
    table,
    title,
)
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.usage import Window

_NAMES_MAX, _MARKS_MAX, _SAVINGS_MAX = 5, 10, 20


class Measure(NamedTuple):
    """What one chart shows. `fields`: of a point, in the order of a `Value`."""

    name: str
    fields: str
    unit: Callable[[float], str]
    style: str


def _bytes(count: float) -> str:
    """Whole numbers from 10 on, so that a legend fits into 80 columns."""
    number, unit = size(count).split()
    return f"{round(float(number), 0 if float(number) >= 10 else 1):g} {unit}"


MEMORY = Measure("Memory", "memory memory_peak memory_reserved memory_limit", _bytes, "magenta")
_CPU = Measure("CPU", "cpu cpu_peak cpu_reserved cpu_limit", "{:.0f} MHz".format, "cyan")
_THROTTLED = Measure("Throttled", "throttled_percent throttled_peak_percent", "{:.1f}%".format, "yellow")


def usage(found: UsageResponse, width: int) -> Report:
    """The charts of each task, or of a node."""
    report = missing(found.missing)
    period = f"{iso(found.since * NS_PER_S)} to {iso(found.until * NS_PER_S)}"
    if not found.series:
        return [*report, f"No usage data from {period}"]
    report.append(f"{period}, in steps of {span(found.step)}")
    for series in found.series:
        body = [*measure(found, series, _CPU, width), "", *measure(found, series, MEMORY, width)]
        if any(each.throttled_percent >= 1 for each in series.points):
            body += ["", *measure(found, series, _THROTTLED, width)]
        body += [
            Spans(MARKS[each.kind], f" {iso(each.time * NS_PER_S)}  {each.kind}: {clean(each.text)}")
            for each in _marks(found, series)[-_MARKS_MAX:]
        ]
        heading = clean(f"Task {series.group}/{series.task}, {many(series.allocations, 'allocation')}")
        report += section(heading, body) if series.task else ["", *body]
    if found.truncated:
        report += ["", "The job has more tasks; select them with -group or -task."]
    return report


def measure(found: UsageResponse, series: UsageSeries, what: Measure, width: int) -> Report:
    """One chart, below a line of figures that is also its legend."""
    values = [Value(*each) for each in map(attrgetter("time", *what.fields.split()), series.points)]
    weights = [max(1, each.seconds) for each in series.points]
    average = sum(each.average * weight for each, weight in zip(values, weights, strict=True)) / sum(weights)
    legend: list[Cell] = [title(what.name)]
    for sign, name, value in (
        (Styled("█", what.style), "avg", average),
        (Styled(PEAK, what.style), "peak", max(each.peak for each in values)),
        (RESERVED, "reserved", values[-1].reserved or None),
        (LIMIT, "limit" if series.task else "total", values[-1].limit or None),
    ):
        legend += [] if value is None else ["  ", sign, f" {name} {what.unit(value)}"]
    window = Window(found.since, found.until, found.step)
    return [
        Spans(*legend),
        Drawing(partial(chart, values, window, _marks(found, series), what.unit, what.style), width),
    ]


def _marks(found: UsageResponse, series: UsageSeries) -> list[UsageMark]:
    return [
        each for each in found.marks if each.group in ("", series.group) and each.task in ("", series.task)
    ]


def missing(nodes: Sequence[MissingNode]) -> Report:
    """A line for each of the first nodes whose data is missing."""
    lines = [f"Data of node {each.name} is missing: {each.reason}" for each in nodes[:_NAMES_MAX]]
    if len(nodes) > _NAMES_MAX:
        lines.append(f"Data of {many(len(nodes) - _NAMES_MAX, 'more node')} is missing; -json lists all")
    return [Styled(clean(each), "yellow") for each in lines]


def recommendations(found: RecommendResponse) -> Report:
    """The proposals for one job, and the lines to change in its file."""
    rows = [
        (_name(each), *_sizes(each), f"{each.cpu_p95} MHz", size(each.memory_peak), _data(each))
        for each in found.tasks
    ]
    changed = [each for each in found.tasks if each.proposed != each.current]
    return [
        *missing(found.missing),
        *table(("Task", "CPU", "Memory", "CPU p95", "Memory Peak", "Data"), rows),
        *section("Notes", [clean(f"{_name(each)}: {note}") for each in found.tasks for note in each.notes]),
        *section("Changes", [line for each in changed for line in _changed_lines(each)]),
        "",
        _effect(changed) if changed else "No change is recommended.",
    ]


def savings(jobs: Sequence[RecommendResponse]) -> Report:
    """The tasks that would free the most memory, then the most CPU; and those that need more memory."""
    tasks = [(job, each) for job in jobs for each in job.tasks]
    tasks.sort(key=lambda pair: (-pair[1].freed_memory_mb, -pair[1].freed_cpu))
    saving = [(job, each) for job, each in tasks if (each.freed_memory_mb, each.freed_cpu) > (0, 0)]
    lacking = [(job, each) for job, each in reversed(tasks) if each.freed_memory_mb < 0]
    is_mixed = len({job.namespace for job in jobs}) > 1

    def listed(some: list[tuple[RecommendResponse, Recommendation]], verb: str, sign: int) -> Report:
        rows = [
            (f"{job.job_id}@{job.namespace}" if is_mixed else job.job_id, _name(each), *_sizes(each),
             f"{sign * each.freed_cpu} MHz, {size(sign * each.freed_memory_mb << 20)}", _data(each))
            for job, each in some[:_SAVINGS_MAX]
        ]  # fmt: skip
        more = [f"and {len(some) - len(rows)} more; -json lists all"] if len(some) > len(rows) else []
        return [*table(("Job", "Task", "CPU", "Memory", verb, "Data"), rows), *more] if rows else []

    return [
        *missing(list(dict.fromkeys(each for job in jobs for each in job.missing))),
        *listed(saving, "Frees", 1),
        _effect([each for _, each in saving]) if saving else "The usage history shows no savings.",
        *section("Tasks That Need More Memory", listed(lacking, "Needs", -1)),
        *(["", "`encamp job recommend JOB` prints the lines to change."] if saving or lacking else []),
    ]


def _name(task: Recommendation) -> str:
    return f"{task.group}/{task.task}"


def _data(task: Recommendation) -> str:
    return f"{span(task.seconds)} in {many(task.allocations, 'allocation')}" if task.allocations else ""


def _sizes(task: Recommendation) -> list[str]:
    both = (task.current.cpu, task.proposed.cpu), (task.current.memory, task.proposed.memory)
    return [str(old or "cores") if old == new else f"{old} -> {new}" for old, new in both]


def _changed_lines(task: Recommendation) -> Report:
    lines: Report = [clean(f'  group "{task.group}", task "{task.task}", resources:')]
    for key, old in asdict(task.current).items():
        if (new := getattr(task.proposed, key)) != old:
            lines += [Styled(f"-   {key} = {old}", "red"), Styled(f"+   {key} = {new}", "green")]
    return lines


def _effect(tasks: Sequence[Recommendation]) -> str:
    cpu, memory = sum(each.freed_cpu for each in tasks), sum(each.freed_memory_mb for each in tasks)
    parts = [
        f"{amount} {'less' if freed > 0 else 'more'} {noun}"
        for freed, amount, noun in (
            (cpu, f"{abs(cpu)} MHz", "CPU"),
            (memory, size(abs(memory) << 20), "memory"),
        )
        if freed
    ]
    return f"All allocations together would reserve {' and '.join(parts) or 'the same'}."
