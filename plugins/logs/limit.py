"""A token bucket for bytes: how much a task may log now, and when it may log more. Pure; time is an argument.

Theory: the bucket fills at `rate_bytes` per second, up to the amount of one second. So a quiet task may write a burst.
The caller reads at most `allowed` bytes, and waits `delay_s` when that is zero. The remaining output stays in the pipe,
and a full pipe slows down the task. No output is ever dropped.
"""


class Bucket:
    """The byte budget of one task, shared by both of its streams. A rate of 0 means no limit."""

    def __init__(self, rate_bytes: int, now_s: float) -> None:
        self.rate_bytes = max(0, rate_bytes)
        self._tokens = float(self.rate_bytes)
        self._at_s = now_s

    def allowed(self, wanted: int, now_s: float) -> int:
        """Return how many of `wanted` bytes the caller may read now."""
        if not self.rate_bytes:
            return wanted
        elapsed_s = max(0.0, now_s - self._at_s)
        self._at_s = now_s
        self._tokens = min(float(self.rate_bytes), self._tokens + elapsed_s * self.rate_bytes)
        return max(0, min(wanted, int(self._tokens)))

    def took(self, count: int) -> None:
        """Subtract the bytes that were read."""
        if self.rate_bytes:
            self._tokens -= count

    def delay_s(self) -> float:
        """Return how long to wait for a useful amount, which is a twentieth of what one second allows."""
        if not self.rate_bytes:
            return 0.0
        wanted = max(1.0, self.rate_bytes / 20)
        return max(0.01, (wanted - self._tokens) / self.rate_bytes)

    def lift(self) -> None:
        """Remove the limit, to read the last output of a task that has ended."""
        self.rate_bytes = 0
