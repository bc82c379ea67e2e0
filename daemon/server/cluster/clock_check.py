"""Tells a server's operator that its clock differs from the leader's. Pure.

Theory: the cluster copes with a wrong clock, so nothing else would show it. A follower knows the leader's time of day
from the log. It knows it only roughly, because the last entry of an idle cluster may be a minute old. So only a large
difference counts, and only when it lasts: a server that catches up reads old entries for a while.
"""

#: smaller differences between two clocks are not reported.
APART_S = 300.0
#: how long a difference must last.
LASTING_S = 10.0


class ClockCheck:
    """Reports a difference once, and again when it has changed much or is over."""

    def __init__(self) -> None:
        self._told_s = 0.0
        self._since_s: float | None = None

    def warning(self, now_s: float, ahead_s: float | None) -> str:
        """What to tell now, or "". `ahead_s`: of the leader's time of day; None while that is not known."""
        if ahead_s is None or abs(ahead_s - self._told_s) < APART_S:
            self._since_s = None
            return ""
        if self._since_s is None:
            self._since_s = now_s
        if now_s - self._since_s < LASTING_S:
            return ""
        self._since_s = None
        if abs(ahead_s) < APART_S:
            self._told_s = 0.0
            return "this server's clock agrees with the leader's again"
        self._told_s = ahead_s
        way = "ahead of" if ahead_s > 0 else "behind"
        return (
            f"this server's clock is about {abs(ahead_s) / 60:.0f} minutes {way} the leader's. Running work is "
            "not affected, but cron and the times that commands show follow the leader's clock: correct the "
            "clock that is wrong"
        )
