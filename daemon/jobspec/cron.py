"""Cron specs in a time zone: computes when a spec fires next.

Theory: five fields are minute, hour, day of month, month and day of week. A sixth field is the year. With seven fields,
the first is the second. Six fields whose last is not a year also begin with the second. When clocks change, a spec
follows the wall clock: a time that is skipped fires at the first instant after the gap, and a time that occurs twice
fires once. But a spec that fires in every hour continues in real time. Arguments and results are UTC nanoseconds. The
time zones are those of the machine's database.

Not here: the history of launches, and how missed launches are handled (daemon.server.controllers.launches.periodic).
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import NamedTuple
lazy from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from daemon.model.base import NS_PER_S
from daemon.model.older.cron import current_spec
from daemon.model.policies import PeriodicConfig

#: the usual short forms of cron.
SHORT = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
YEARS = range(1970, 2100)
#: more than any single clock change, except those that skipped whole days.
_CHANGE = timedelta(hours=3)
_STEPS = (("minute", 60), ("hour", 24), ("month", 12))
_YEARS = re.compile(r"(?P<from>\*|\d{4})(-(?P<to>\d{4}))?(/(?P<step>[1-9]\d*))?")


class Spec(NamedTuple):
    """A parsed spec."""

    #: second, minute, hour, day of month, month, day of week.
    fields: str
    years: frozenset[int]
    is_hourly: bool


def spec_problem(spec: str) -> str:
    """What is wrong with a spec; "" when it is valid and fires at least once."""
    try:
        if _next(_read(spec), UTC, datetime(2000, 1, 1, tzinfo=UTC)) is None:
            return f"the cron spec {spec!r} never fires"
    except (CronSimError, OverflowError) as error:
        return f"the cron spec {spec!r} cannot be read: {str(error).lower()}"
    return ""


def spec_doubt(spec: str) -> str:
    """A warning if a valid spec probably does not mean what its author wants; "" otherwise."""
    fields = SHORT.get(spec.strip().lower(), spec).split()
    if len(fields) == 6 and not _are_years(fields[5]):
        return (
            f"{fields[5]!r} in the cron spec {spec!r} is not a year, so the first field is read as "
            f'seconds; write "{spec} *"'
        )
    if len(fields) == 6:
        return (
            f"the sixth field of the cron spec {spec!r} is the year, and its first the minute. If that is meant, "
            f'write "{" ".join(fields[:5])}"; if the first is the second, write seven fields: "{spec.strip()} *"'
        )
    for (name, count), field in zip(_STEPS, (*fields[-5:-3], fields[-2]), strict=True):
        step = field.rpartition("/")[2] if field.startswith("*/") else ""
        if step.isdecimal() and int(step) >= count:
            return f"{field!r} in the cron spec {spec!r} means the first {name} only: there are {count}"
    return ""


def zone_problem(name: str) -> str:
    """What is wrong with the name of a time zone; "" when it is known."""
    try:
        _zone(name)
    except ValueError, OSError, KeyError:
        return f"there is no time zone {name!r}; use a name like Europe/Berlin or UTC"
    return ""


def next_launch_ns(periodic: PeriodicConfig, after_ns: int) -> int:
    """The earliest time after `after_ns` at which one of the specs fires; 0 when there is none.

    Units: UTC nanoseconds.
    """
    zone, after = _zone(periodic.time_zone), datetime.fromtimestamp(after_ns // NS_PER_S, UTC)
    specs = (_read(stored_spec(spec)) for spec in periodic.specs)
    found = [moment for spec in specs if (moment := _next(spec, zone, after)) is not None]
    return min((int(each.timestamp()) * NS_PER_S for each in found), default=0)


def _zone(name: str) -> tzinfo:
    return UTC if name in ("", "UTC") else ZoneInfo(name)


@lru_cache(maxsize=1024)
def stored_spec(spec: str) -> str:
    """The spec of a stored job, which has an old form until the cluster's data is converted."""
    return current_spec(spec, spec_problem)


@lru_cache(maxsize=1024)
def _read(spec: str) -> Spec:
    """Parse a spec. Raises: CronSimError."""
    fields = SHORT.get(spec.strip().lower(), spec).split()
    if len(fields) not in (5, 6, 7):
        raise CronSimError(
            f"it has {len(fields)} fields, not five (six with the year, seven with seconds as well)"
        )
    if len(fields) == 6 and not _are_years(fields[5]):
        # it has seconds, but no year
        fields.append("*")
    second = fields.pop(0) if len(fields) == 7 else "0"
    years = _years(fields.pop()) if len(fields) == 6 else frozenset(YEARS)
    text = " ".join((second, *fields))
    return Spec(text, years, len(CronSim(text, datetime(2000, 1, 1)).hours) == 24)


def _years(field: str) -> frozenset[int]:
    found: set[int] = set()
    for part in field.split(","):
        match = _YEARS.fullmatch(part)
        if match is None:
            raise CronSimError(f"bad year {part!r}")
        first = YEARS.start if match["from"] == "*" else int(match["from"])
        last = int(match["to"] or (first if match["from"] != "*" and not match["step"] else YEARS.stop - 1))
        found.update(range(first, last + 1, int(match["step"] or 1)))
    return frozenset(found)


def _are_years(field: str) -> bool:
    try:
        return bool(_years(field))
    except CronSimError:
        return False


def _next(spec: Spec, zone: tzinfo, after: datetime) -> datetime | None:
    """The next time after `after` at which a spec fires."""
    if spec.is_hourly:
        return _in_real_time(spec, zone, after)
    wall = _wall(after, zone)
    best: datetime | None = None
    # when a clock is set back, it shows times again that have passed already
    start = wall if _is_calm(zone, after) else wall - _CHANGE
    for shown in _shown(spec, start):
        if best is not None and shown > _wall(best, zone) + _CHANGE:
            break
        moment = _moment(shown, zone)
        if moment > after and (best is None or moment < best):
            best = moment
        if best is not None and _is_calm(zone, after, best):
            break
    return best


def _in_real_time(spec: Spec, zone: tzinfo, after: datetime) -> datetime | None:
    """Like `_next`, for a spec that fires in every hour: an hour that occurs twice counts as two hours."""
    known, wall = after, _wall(after, zone)
    start = wall
    while (shown := next(_shown(spec, start), None)) is not None:
        moment = known + (shown - wall)
        if moment.astimezone(zone).utcoffset() == known.astimezone(zone).utcoffset():
            return moment
        # the clock changes before that moment: continue from the change, and include the change itself
        known = _change(zone, known, moment)
        wall = _wall(known, zone)
        start = wall - timedelta(seconds=1)
    return None


def _wall(moment: datetime, zone: tzinfo) -> datetime:
    """The time that a wall clock shows at that moment."""
    return moment.astimezone(zone).replace(tzinfo=None)


def _shown(spec: Spec, start: datetime) -> Iterator[datetime]:
    """The times on a wall clock at which the spec fires."""
    found = CronSim(spec.fields, start)
    last = max(spec.years)
    while True:
        shown = next(found, None)
        if shown is None or shown.year > last:
            return
        if shown.year in spec.years:
            yield shown
        else:
            year = min(year for year in spec.years if year > shown.year)
            found = CronSim(spec.fields, datetime(year, 1, 1) - timedelta(seconds=1))


def _moment(shown: datetime, zone: tzinfo) -> datetime:
    """The moment at which a wall clock shows this time. If it shows the time twice: the first one. If it skips the
    time: the end of the gap."""
    first, second = (shown.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1))
    return first if first <= second else _change(zone, second, first)


def _change(zone: tzinfo, before: datetime, after: datetime) -> datetime:
    """The instant between these two at which the clock changes."""
    old = before.astimezone(zone).utcoffset()
    while after - before > timedelta(seconds=1):
        middle = before + (after - before) // 2
        middle = middle.replace(microsecond=0)
        before, after = (middle, after) if middle.astimezone(zone).utcoffset() == old else (before, middle)
    return after


def _is_calm(zone: tzinfo, *moments: datetime) -> bool:
    """Whether no clock change is near any of these moments."""
    return all(
        (moment - _CHANGE).astimezone(zone).utcoffset() == (moment + _CHANGE).astimezone(zone).utcoffset()
        for moment in moments
    )
