"""Times in Go's layouts, which show how one certain moment is written: Mon Jan 2 15:04:05 MST 2006."""

import re
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

from daemon.template.values import Int64, Object, always

RFC_3339 = "2006-01-02T15:04:05Z07:00"
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_DAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_MONTHS = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip
_PIECE = re.compile(
    r"January|Jan|Monday|Mon|MST|2006|__2|002|01|02|03|04|05|06|15|PM|pm|_2|Z07:00|Z0700|-07:00|-0700|-07"
    r"|[.,]0+(?!\d)|[.,]9+(?!\d)|[1-5]"
)
_DIGITS = {"2006": r"\d{4}", "002": r"\d{3}", "__2": r"[ \d]{2}\d", "_2": r" ?\d{1,2}"}


def written(layout: str, moment: datetime) -> str:
    """The time in a layout. Other letters are copied."""
    return _PIECE.sub(lambda found: _piece(found[0], moment), layout)


def _piece(piece: str, moment: datetime) -> str:
    hour = moment.hour % 12 or 12
    numbers = {
        "2006": f"{moment.year:04d}", "06": f"{moment.year % 100:02d}", "01": f"{moment.month:02d}",
        "1": str(moment.month),
        "02": f"{moment.day:02d}", "2": str(moment.day), "_2": f"{moment.day:2d}",
        "002": f"{moment.timetuple().tm_yday:03d}",
        "__2": f"{moment.timetuple().tm_yday:3d}", "15": f"{moment.hour:02d}", "03": f"{hour:02d}", "3": str(hour),
        "04": f"{moment.minute:02d}", "4": str(moment.minute), "05": f"{moment.second:02d}", "5": str(moment.second),
        "January": _MONTHS[moment.month - 1], "Jan": _MONTHS[moment.month - 1][:3], "Monday": _DAYS[moment.weekday()],
        "Mon": _DAYS[moment.weekday()][:3], "PM": "AM" if moment.hour < 12 else "PM",
        "pm": "am" if moment.hour < 12 else "pm",
        "MST": moment.tzname() or "UTC",
    }  # fmt: skip
    if piece in numbers:
        return numbers[piece]
    if piece[0] in ".,":
        digits = f"{moment.microsecond:06d}000"[: len(piece) - 1]
        digits = digits.rstrip("0") if piece[1] == "9" else digits
        return piece[0] + digits if digits else ""
    return _offset(piece, moment)


def _offset(piece: str, moment: datetime) -> str:
    minutes = int((moment.utcoffset() or timedelta()).total_seconds()) // 60
    if piece[0] == "Z" and not minutes:
        return "Z"
    sign, minutes = "-" if minutes < 0 else "+", abs(minutes)
    rest = "" if piece == "-07" else (":" if ":" in piece else "") + f"{minutes % 60:02d}"
    return f"{sign}{minutes // 60:02d}{rest}"


def parsed(layout: str, text: str) -> datetime:
    """The time that stands in a text. Raises: ValueError."""
    pattern, end, names = "", 0, list[str]()
    for found in _PIECE.finditer(layout):
        pattern += re.escape(layout[end : found.start()]) + f"({_pattern(found[0])})"
        names.append(found[0])
        end = found.end()
    match = re.fullmatch(pattern + re.escape(layout[end:]), text)
    if match is None:
        raise ValueError(f"{text!r} is no time in the layout {layout!r}")
    values = dict(zip(names, match.groups(), strict=True))

    def number(*pieces: str, default: int = 0) -> int:
        return next((int(values[piece]) for piece in pieces if piece in values), default)

    year = 1969 + (number("06") - 69) % 100 if "06" in values else number("2006", default=1)
    month = next(
        (
            at + 1
            for at, name in enumerate(_MONTHS)
            if values.get("January", values.get("Jan")) in (name, name[:3])
        ),
        number("01", "1", default=1),
    )
    hour = number("15", "03", "3")
    if values.get("PM", values.get("pm", "")).upper() == "PM":
        hour = hour % 12 + 12
    offset = next((values[piece] for piece in names if "07" in piece), "Z")
    zone = UTC if offset == "Z" else timezone(_minutes(offset))
    return datetime(
        year,
        month,
        number("02", "2", "_2", default=1),
        hour,
        number("04", "4"),
        number("05", "5"),
        tzinfo=zone,
    )


def _minutes(offset: str) -> timedelta:
    digits = offset[1:].replace(":", "").ljust(4, "0")
    minutes = int(digits[:2]) * 60 + int(digits[2:])
    return timedelta(minutes=-minutes if offset[0] == "-" else minutes)


def _pattern(piece: str) -> str:
    if piece.isalpha():
        return r"[A-Za-z]+"
    if "07" in piece:
        return r"Z|[-+]\d\d:?(?:\d\d)?"
    if piece[0] in ".,":
        return r"[.,]\d+"
    return _DIGITS.get(piece) or (r"\d{2}" if len(piece) == 2 else r"\d{1,2}")


class Time(Object):
    """A time as templates have it."""

    __slots__ = ("moment",)

    def __init__(self, moment: datetime) -> None:
        def form(layout: str) -> str:
            return written(layout, moment)

        def in_utc() -> Object:
            return Time(moment.astimezone(UTC))

        micros = (moment - _EPOCH) // timedelta(microseconds=1)
        facts: dict[str, Any] = {
            "Year": moment.year, "Month": moment.month, "Day": moment.day, "Hour": moment.hour,
            "Minute": moment.minute, "Second": moment.second, "YearDay": moment.timetuple().tm_yday,
            "Weekday": _DAYS[moment.weekday()], "Unix": Int64(micros // 10**6), "UnixMilli": Int64(micros // 1000),
            "UnixMicro": Int64(micros), "UnixNano": Int64(micros * 1000),
        }  # fmt: skip
        methods = {name: always(value) for name, value in facts.items()}
        text = written("2006-01-02 15:04:05.999999999 -0700 MST", moment)
        super().__init__("time.Time", {}, {"Format": form, "UTC": in_utc, "Local": in_utc, **methods}, text)
        self.moment = moment
