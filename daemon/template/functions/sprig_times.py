"""Functions about dates and durations from the library sprig. The zone "Local" is UTC on every node."""

import re
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from daemon.template.calls import Functions
from daemon.template.functions.times import Time, parsed, written
from daemon.template.values import Object, is_integer, type_name
from plugins.durations import format_duration, nanoseconds_of

_SECOND_NS = 10**9
_ROUNDED_S = {"y": 365 * 86400, "mo": 30 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1}
_HTML_DATE = "2006-01-02"


class Clock:
    """The functions that may need the time of the render."""

    def __init__(self, now: datetime) -> None:
        self._now = now

    def _moment(self, value: Any) -> datetime:
        """A time or a Unix time; anything else stands for now."""
        if isinstance(value, Time):
            return value.moment
        return datetime.fromtimestamp(value, UTC) if is_integer(value) else self._now

    def now(self) -> Object:
        return Time(self._now)

    def date(self, layout: str, value: Any) -> str:
        return self.date_in_zone(layout, value, "UTC")

    def date_in_zone(self, layout: str, value: Any, zone: str) -> str:
        try:
            found = UTC if zone in ("", "UTC", "Local") else ZoneInfo(zone)
        except ZoneInfoNotFoundError, ValueError, OSError:
            raise ValueError(
                f'this node knows no time zone {zone!r}; write one like "Europe/Paris"'
            ) from None
        return written(layout, self._moment(value).astimezone(found))

    def html_date(self, value: Any) -> str:
        return self.date(_HTML_DATE, value)

    def html_date_in_zone(self, value: Any, zone: str) -> str:
        return self.date_in_zone(_HTML_DATE, value, zone)

    def ago(self, value: Any) -> str:
        return duration(round((self._now - self._moment(value)).total_seconds()))

    def duration_round(self, value: Any) -> str:
        """Only the largest unit of a duration, or of the age of a time."""
        if isinstance(value, Time):
            seconds = (self._now - value.moment).total_seconds()
        else:
            seconds = (value if is_integer(value) else _nanoseconds(str(value)) or 0) / _SECOND_NS
        units = (
            f"{int(abs(seconds) // size)}{unit}" for unit, size in _ROUNDED_S.items() if abs(seconds) > size
        )
        return next(units, "0s")


def _nanoseconds(text: str) -> int | None:
    """The length of a duration such as `-1h30m`, or None if the text is not a duration."""
    return nanoseconds_of(text, number=r"[0-9]{1,20}(?:\.[0-9]{0,20})?|\.[0-9]{1,20}")


def duration(seconds: Any) -> str:
    """Seconds as `1h2m3s`."""
    is_number = is_integer(seconds) or (
        isinstance(seconds, str) and re.fullmatch(r"[-+]?[0-9]{1,18}", seconds)
    )
    return format_duration(int(seconds) * _SECOND_NS if is_number else 0)


def _time(value: Any) -> datetime:
    if not isinstance(value, Time):
        raise ValueError(
            f"a time is needed, such as that of sprig_now or sprig_toDate, not {type_name(value)}"
        )
    return value.moment


def date_modify(change: str, value: Any) -> Object:
    """The time is unchanged if `change` is no duration."""
    return Time(_time(value) + timedelta(microseconds=(_nanoseconds(change) or 0) // 1000))


def must_date_modify(change: str, value: Any) -> Object:
    if _nanoseconds(change) is None:
        raise ValueError(f'{change!r} is not a duration such as "-1h30m"')
    return date_modify(change, value)


def unix_epoch(value: Any) -> str:
    return str(int(_time(value).timestamp()))


def to_date(layout: str, text: str) -> Object:
    return Time(parsed(layout, text))


FUNCTIONS: Functions = {
    "duration": duration, "dateModify": date_modify, "date_modify": date_modify, "mustDateModify": must_date_modify,
    "must_date_modify": must_date_modify, "unixEpoch": unix_epoch, "toDate": to_date, "mustToDate": to_date,
}  # fmt: skip
CLOCK: Functions = {
    "now": Clock.now, "date": Clock.date, "dateInZone": Clock.date_in_zone, "date_in_zone": Clock.date_in_zone,
    "htmlDate": Clock.html_date, "htmlDateInZone": Clock.html_date_in_zone, "ago": Clock.ago,
    "durationRound": Clock.duration_round,
}  # fmt: skip
