"""Crashes: the recent ends of an agent that nobody has asked for, and when they are a loop. Pure."""

from itertools import pairwise
from typing import Self

from msgspec.structs import replace

from daemon.model.base import NS_PER_S, Wire

#: so many crashes within this time are a loop.
_LOOP, _PERIOD_NS = 3, 3600 * NS_PER_S
#: a loop has ended after twice its longest interval, but not sooner: a cluster without a leader reports it afterwards.
_QUIET_MIN_NS = 600 * NS_PER_S
_KEPT, _ERROR_MAX = 100, 500


class Crashes(Wire, frozen=True, kw_only=True):
    """Times are by the agent's clock, the oldest first."""

    times_ns: tuple[int, ...] = ()
    last_error: str = ""

    def with_crash(self, now_ns: int, error: str) -> Self:
        recent_ns = [time_ns for time_ns in self.times_ns if now_ns - _PERIOD_NS < time_ns <= now_ns]
        return replace(self, times_ns=(*recent_ns, now_ns)[-_KEPT:], last_error=error[:_ERROR_MAX])

    def looping_for_ns(self, now_ns: int) -> int:
        """For how much longer they count as a loop, without another crash; 0: they are none."""
        latest_ns = self.times_ns[-_LOOP:]
        if len(latest_ns) < _LOOP:
            return 0
        longest_ns = max(later - earlier for earlier, later in pairwise(latest_ns))
        # the clock may have been set back
        return max(0, max(_QUIET_MIN_NS, 2 * longest_ns) - abs(now_ns - latest_ns[-1]))


class RunRecord(Wire, frozen=True, kw_only=True):
    """What an agent leaves for its next run."""

    crashes: Crashes = Crashes()
    #: the boot of the machine in which a run has begun, if its end is not recorded; None: it is.
    running_in_boot: str | None = None

    def started(self, now_ns: int, boot_id: str) -> RunRecord:
        """A run whose end is not recorded counts as a crash at this moment."""
        crashes = self.crashes
        if self.running_in_boot == boot_id:
            crashes = crashes.with_crash(now_ns, "it was killed, perhaps for lack of memory or by a watchdog")
        elif self.running_in_boot is not None:
            crashes = crashes.with_crash(now_ns, "its machine went down without a shutdown")
        return RunRecord(crashes=crashes, running_in_boot=boot_id)

    def stopped(self) -> RunRecord:
        return RunRecord(crashes=self.crashes)

    def failed(self, now_ns: int, error: str) -> RunRecord:
        return RunRecord(crashes=self.crashes.with_crash(now_ns, error))
