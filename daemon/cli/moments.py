"""Reads a moment of the past as a user types it. Pure."""

from contextlib import suppress
from datetime import datetime, time, timedelta

from daemon.model.errors import InvalidInput


def past_moment(text: str, now: datetime) -> datetime:
    """`now`: without a zone. A time alone is the last such, and both are local by default. Raises: InvalidInput."""
    with suppress(ValueError):
        clock = time.fromisoformat(text if ":" in text else "")
        today = now.astimezone(clock.tzinfo).date()
        moments = (datetime.combine(today - timedelta(days=back), clock).astimezone() for back in (0, 1))
        return next(moment for moment in moments if moment <= now.astimezone())
    try:
        moment = datetime.fromisoformat(text).astimezone()
    except ValueError, OverflowError:
        raise InvalidInput(
            f'{text[:80]!r} is no time; write "14:02", "14:02:31", "2027-01-09 14:02" or "2027-01-09T14:02Z"'
        ) from None
    if not 0 < moment.timestamp() <= now.timestamp():
        raise InvalidInput(
            f"{moment.isoformat()} is not in the recent past; check the date and the time zone"
        )
    return moment
