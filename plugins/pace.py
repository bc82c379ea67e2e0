"""Estimates how long work will still take. Pure."""

from collections import deque

_SAMPLES = 100


class Pace:
    """It begins with the first progress, so preparations do not count."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque(maxlen=_SAMPLES)

    def seconds_left(self, done: int, total: int, now_s: float) -> float | None:
        """None: it cannot tell yet."""
        if self._samples and done < self._samples[-1][1]:
            self._samples.clear()
        if done and (not self._samples or self._samples[-1][1] != done):
            self._samples.append((now_s, done))
        if not self._samples or not self._samples[0][1] < done <= total:
            return None
        first_s, first_done = self._samples[0]
        return (total - done) * (now_s - first_s) / (done - first_done)
