"""When the next frame may be made. Pure.

Theory: after work that took some processor time, the next work waits so long that it gets only a share of a core.
Updates of what people watch have a small share. A person who asks for another table or search is waiting for it, so
these requests have a larger share of their own, and a few of them in a row are answered at once.
"""

from __future__ import annotations

#: the share of a core for the updates of all watchers together. Waking and sending add about a third.
UPDATES_SHARE = 0.03
#: the same for their requests, and the seconds of work that these may do without a pause.
REQUESTS_SHARE, BURST_S = 0.25, 1.0


class Pacing:
    """One for all watchers of a server."""

    def __init__(self) -> None:
        self.update_at = 0.0
        self._requests_paid_at = 0.0

    @property
    def request_at(self) -> float:
        """When the next request may be answered."""
        return self._requests_paid_at - BURST_S / REQUESTS_SHARE

    def charge(self, spent_s: float, now_s: float, *, is_request: bool) -> None:
        """Count the work for one frame."""
        if is_request:
            self._requests_paid_at = max(self._requests_paid_at, now_s) + spent_s / REQUESTS_SHARE
        else:
            self.update_at = max(self.update_at, now_s) + spent_s / UPDATES_SHARE
