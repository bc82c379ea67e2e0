"""The failure history of a job, as a table and in full. Pure."""

import shlex
from collections.abc import Sequence

from daemon.cli.terminal.text import Cell, Report, Styled, age, clean, iso, pairs, section, short, size, table
from daemon.model.monitoring.failure import Failure

_RECENT = 3


def recent(job_id: str, failures: Sequence[Failure], now_ns: int) -> Report:
    """A section for other commands."""
    rows: list[list[Cell]] = [
        [
            age(each.last_ns, now_ns),
            str(each.count),
            clean(each.subject),
            clean(each.node_name),
            Styled(clean(each.message), "red"),
        ]
        for each in failures[:_RECENT]
    ]
    hint = f"`encamp job failures {clean(shlex.quote(job_id))}` shows their output and memory."
    return (
        section("Recent Failures", [*table(["Last", "Count", "Task", "Node", "Cause"], rows), hint])
        if rows
        else []
    )


def details(failure: Failure, now_ns: int) -> Report:
    memory = [
        f"{word} {size(count)}"
        for word, count in (("peak", failure.memory_peak_bytes), ("limit", failure.memory_limit_bytes))
        if count
    ]
    facts = [
        ("Time", f"{iso(failure.last_ns)} ({age(failure.last_ns, now_ns)})"),
        ("Count", f"{failure.count}, the first at {iso(failure.first_ns)}" if failure.count > 1 else ""),
        ("Launch", failure.launch_id),
        ("Version", str(failure.job_version)),
        ("Allocation", f"{short(failure.alloc_id)} on {failure.node_name or short(failure.node_id)}"),
        ("Memory", ", ".join(memory) if failure.cause != "start" else ""),
    ]
    output = [f"  | {clean(line)}" for line in failure.output.splitlines()]
    body = [
        *pairs((name, clean(value)) for name, value in facts if value),
        *(["Last error output:", *output] if output else ()),
    ]
    return section(clean(f"{failure.subject}: {failure.message}"), body)
