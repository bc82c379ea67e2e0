"""The times that `db restore -to` takes."""

from datetime import UTC, datetime

import pytest

from daemon.cli.moments import past_moment
from daemon.model.errors import InvalidInput

NOW = datetime.fromisoformat("2027-01-09 15:00")


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("14:02", "2027-01-09 14:02"),
        ("23:59:30", "2027-01-08 23:59:30"),
        ("2027-01-03 08:00", "2027-01-03 08:00"),
    ],
)
def test_a_time_is_local_and_the_last_such(text, meant):
    assert past_moment(text, NOW) == datetime.fromisoformat(meant).astimezone()


def test_a_zone_counts():
    assert past_moment("2027-01-03T08:00+02:00", NOW) == datetime(2027, 1, 3, 6, tzinfo=UTC)


@pytest.mark.parametrize("text", ["", "14", "25:00", "yesterday", "2027-01-10 08:00", "0001-01-01"])
def test_what_is_no_moment_of_the_past_is_refused(text):
    with pytest.raises(InvalidInput):
        past_moment(text, NOW)
