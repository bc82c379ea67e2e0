"""Awareness: a member's doubt about its own health. Pure.

Theory: a member that misses answers, must refute suspicions, or runs late probably has a problem itself. It then probes
more slowly, and suspects others later. A score of 0 is healthy.

Source: Lifeguard paper (LHA-Probe). Our addition: delays of the event loop also raise the score, because a paused
interpreter is exactly the kind of failure for which Lifeguard was made.
"""


class Awareness:
    """A score from 0 to `score_max`."""

    def __init__(self, score_count: int) -> None:
        self.score_max = score_count - 1
        self.score = 0

    def change(self, delta: int) -> None:
        """Change the score: positive for worse, negative for better."""
        self.score = min(self.score_max, max(0, self.score + delta))

    def scale(self, interval_s: float) -> float:
        """The interval, multiplied by the score + 1."""
        return interval_s * (self.score + 1)
