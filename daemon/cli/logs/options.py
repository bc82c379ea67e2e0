"""The options that the logs of a job and of an allocation share."""

from typing import Any

import click

from daemon.cli.durations import SINCE
from daemon.cli.framework import option

TAIL_LINES = 10


class _LineCount(click.IntRange):
    """The value of -n, which in kubectl is a namespace."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str) and value[:1].isalpha():
            self.fail(
                f"{value!r} is not a number of lines; for a namespace, write `-namespace NAME`.", param, ctx
            )
        return super().convert(value, param, ctx)


LINE_COUNT = _LineCount(min=0)
grep_option = option(
    "-grep",
    default="",
    metavar="REGEX",
    help="Print only the job's lines that match this regular expression.",
)
all_option = option("-all", "everything", is_flag=True, help="Include the job's terminated allocations.")
timestamps_option = option("-timestamps", is_flag=True, help="Prefix each line with its timestamp.")
since_option = option(
    "-since",
    "since_ns",
    type=SINCE,
    default=0,
    help="Print only what was written in this duration, such as 10m, or from this time on, such as 2026-01-31T14:00.",
)


def split_count(first: str, second: str) -> tuple[str, int] | None:
    """The target and the number of lines in `-tail 20 api` or `api -tail 20`, as the users of Docker write it."""
    if first.isdecimal():
        return second, int(first)
    return (first, int(second)) if second.isdecimal() else None
