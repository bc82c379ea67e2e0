"""Cron specs: the next moment, time zones, and Debian's rules at clock changes."""

from datetime import UTC, datetime

import pytest

from daemon.jobspec.cron import next_launch_ns, spec_doubt, spec_problem, zone_problem
from daemon.model.base import NS_PER_S
from daemon.model.policies import PeriodicConfig


def launches(spec: str, zone: str, after: str, count: int) -> list[str]:
    """The next `count` moments, in UTC."""
    config = PeriodicConfig(specs=tuple(spec.split(";")), time_zone=zone)
    moment = int(datetime.fromisoformat(after).replace(tzinfo=UTC).timestamp()) * NS_PER_S
    found = []
    for _ in range(count):
        moment = next_launch_ns(config, moment)
        found.append(datetime.fromtimestamp(moment / NS_PER_S, UTC).strftime("%m-%d %H:%M:%S"))
    return found


@pytest.mark.parametrize(
    ("spec", "zone", "after", "expected"),
    [
        ("30 2 * * *", "UTC", "2026-01-01T02:30:00", ["01-02 02:30:00", "01-03 02:30:00"]),
        ("@hourly", "UTC", "2026-01-01T00:00:01", ["01-01 01:00:00"]),
        ("*/20 * * * * * *", "UTC", "2026-01-01T00:00:00",
         ["01-01 00:00:20", "01-01 00:00:40", "01-01 00:01:00"]),
        ("15 30 9 * * MON-FRI", "America/New_York", "2026-01-02T18:00:00", ["01-05 14:30:15"]),
        # the sixth field is the year
        ("*/15 * * * * *", "UTC", "2026-01-01T00:00:00", ["01-01 00:15:00", "01-01 00:30:00"]),
        ("0 2 * * * *", "UTC", "2026-01-01T00:00:00", ["01-01 02:00:00", "01-02 02:00:00"]),
        ("0 2 1 6 * 2028,2030", "UTC", "2026-01-01T00:00:00", ["06-01 02:00:00", "06-01 02:00:00"]),
        ("0 2 1 6 * 2020-2024", "UTC", "2026-01-01T00:00:00", ["01-01 00:00:00"]),
        ("15 30 9 * * MON-FRI *", "America/New_York", "2026-01-02T18:00:00", ["01-05 14:30:15"]),
        ("0 6 * * *;0 9 * * *", "UTC", "2026-01-01T07:00:00", ["01-01 09:00:00", "01-02 06:00:00"]),
        # the hour from 2 to 3 does not exist on that day: the first instant after it, and once
        ("30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00", ["03-29 01:00:00", "03-30 00:30:00"]),
        ("10 30 2 * * * *", "Europe/Berlin", "2026-03-28T12:00:00", ["03-29 01:00:00", "03-30 00:30:10"]),
        # the hour from 2 to 3 comes twice on that day: once
        ("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00", ["10-25 00:30:00", "10-26 01:30:00"]),
        ("10 30 2 * * * *", "Europe/Berlin", "2026-10-24T12:00:00", ["10-25 00:30:10", "10-26 01:30:10"]),
        ("30 2 * * *", "Europe/Berlin", "2026-10-25T01:10:00", ["10-26 01:30:00"]),
        # several seconds change nothing about that
        ("0,30 30 2 * * * *", "Europe/Berlin", "2026-03-28T12:00:00", ["03-29 01:00:00", "03-30 00:30:00"]),
        ("0,30 30 2 * * * *", "Europe/Berlin", "2026-10-24T12:00:00",
         ["10-25 00:30:00", "10-25 00:30:30", "10-26 01:30:00"]),
        # a list or a step changes nothing about that either
        ("*/30 2 * * *", "Europe/Berlin", "2027-03-27T12:00:00", ["03-28 01:00:00", "03-29 00:00:00"]),
        ("*/30 2 * * *", "Europe/Berlin", "2027-10-30T12:00:00",
         ["10-31 00:00:00", "10-31 00:30:00", "11-01 01:00:00"]),
        ("0 */2 * * *", "Europe/Berlin", "2027-10-30T22:30:00", ["10-31 00:00:00", "10-31 03:00:00"]),
        # half an hour only
        ("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T12:00:00", ["10-03 15:30:00", "10-04 15:15:00"]),
        ("45 1 * * *", "Australia/Lord_Howe", "2026-04-04T12:00:00", ["04-04 14:45:00", "04-05 15:15:00"]),
        # a whole day was left out
        ("0 12 30 12 *", "Pacific/Apia", "2011-12-29T12:00:00", ["12-30 10:00:00", "12-29 22:00:00"]),
        # every hour of one day, months and several changes away; the change itself is a moment, too
        ("0 * 1 1 *", "Europe/Berlin", "2026-05-01T00:00:00", ["12-31 23:00:00", "01-01 00:00:00"]),
        ("0 * * * *", "Europe/Berlin", "2026-03-29T00:00:00", ["03-29 01:00:00", "03-29 02:00:00"]),
        ("0 * * * *", "Europe/Berlin", "2026-10-25T00:00:00", ["10-25 01:00:00", "10-25 02:00:00"]),
        # every half hour goes on in real time
        ("*/30 * * * *", "Europe/Berlin", "2026-10-25T00:00:00",
         ["10-25 00:30:00", "10-25 01:00:00", "10-25 01:30:00"]),
    ],
)  # fmt: skip
def test_next_launches(spec: str, zone: str, after: str, expected: list[str]) -> None:
    assert launches(spec, zone, after, len(expected)) == expected


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ("* * * *", "it has 4 fields"),
        ("* * * * * * * *", "it has 8 fields"),
        ("* * * * * 99", "bad day-of-week"),
        ("* * * * * 1999", "never fires"),
        ("60 * * * *", "bad minute"),
        ("0 0 31 4 *", "bad day-of-month"),
        ("@often", "it has 1 fields"),
        ("0 0 29 2 *", ""),
        ("@daily", ""),
    ],
)
def test_specs_are_judged(spec: str, words: str) -> None:
    assert words in spec_problem(spec)
    assert bool(spec_problem(spec)) == bool(words)


def test_time_zones_are_judged() -> None:
    assert not zone_problem("Asia/Kathmandu")
    for bad in ("Mars/Olympus", "../../etc/passwd", "UTC+1 "):
        assert "no time zone" in zone_problem(bad)


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ("0 3 * * * *", 'write "0 3 * * *"'),
        ("*/10 * * * * *", 'seven fields: "*/10 * * * * * *"'),
        ("0 30 9 * * MON", 'write "0 30 9 * * MON *"'),
        ("*/90 * * * *", "means the first minute only: there are 60"),
        ("0 */24 * * *", "the first hour only"),
        ("0 0 1 */12 *", "the first month only"),
        ("*/10 * * * *", ""),
        ("*/10 * * * * * *", ""),
        ("@daily", ""),
    ],
)
def test_what_is_hardly_meant_is_said(spec: str, words: str) -> None:
    assert words in spec_doubt(spec) and bool(spec_doubt(spec)) == bool(words)
    assert not spec_problem(spec)


def test_a_stored_spec_that_is_valid_only_with_seconds_first_keeps_its_schedule() -> None:
    assert spec_problem("0 30 2 * * *")
    assert launches("0 30 2 * * *", "UTC", "2026-01-01T00:00", 2) == ["01-01 02:30:00", "01-02 02:30:00"]
