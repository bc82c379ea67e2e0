"""Durations on the command line: `90s`, `5m`, `1h30m`, or a bare number of seconds; and times."""

import time
from typing import Any
lazy from datetime import datetime

import click

from daemon.cli.framework import Decorator, option
lazy from plugins.durations import seconds_of


def seconds(text: str) -> float | None:
    """The duration in seconds, or None when the text is not a duration."""
    if text.replace(".", "", 1).isdigit():
        return float(text)
    return seconds_of(text, ("ms", "s", "m", "h", "d"))


class _Duration(click.ParamType[float]):
    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        if isinstance(value, (int, float)):
            return float(value)
        found = seconds(str(value))
        if found is None:
            self.fail(f"{value!r} is not a valid duration; write it as 90s, 5m or 1h30m", param, ctx)
        return found


DURATION = _Duration()


def duration_option(name: str, help_: str, default_s: float | None = None, *, to: str = "") -> Decorator:
    """An option that takes a duration, in seconds. Its parameter is `to`, or for `-batch-wait`, `batch_wait_s`."""
    parameter = to or f"{name.lstrip('-').replace('-', '_')}_s"
    return option(name, parameter, type=DURATION, default=default_s, help=help_)


class _Since(click.ParamType[int]):
    """A time in the past, as nanoseconds since 1970."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        try:
            ago_s = seconds(value)
            at_s = datetime.fromisoformat(value).timestamp() if ago_s is None else time.time() - ago_s
        except ValueError, OverflowError, OSError:
            self.fail(
                f"{value!r} is neither a duration such as 10m, nor a time such as 2026-01-31T14:00",
                param,
                ctx,
            )
        return min(max(1, round(at_s * 1e6) * 1000), 2**62)


SINCE = _Since()
