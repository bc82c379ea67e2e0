"""Tells the nodes of a backup when all of them have come equally far in a freeze. Pure.

Theory: only the leader knows the votes. A node that asks a new leader gets no answer from votes that are lost, so its
attempt fails. See daemon/node/volumes/moment.py.
"""

from collections.abc import Collection

from daemon.api.volume_data import FreezeVote, Meeting
from daemon.model.errors import Conflict

_ORDER = list(Meeting)


class Meetings:
    """Those of one backup."""

    def __init__(self) -> None:
        #: node id -> (attempt, number of the meeting) -> its problem, or "".
        self._votes: dict[str, dict[tuple[int, int], str]] = {}
        self._run_ids: dict[str, str] = {}

    def add(self, request: FreezeVote, *, is_alone: bool) -> None:
        """Raises: Conflict, if the node has begun anew, because the others' votes are then of other freezes."""
        if self._run_ids.setdefault(request.node_id, request.run_id) != request.run_id and not is_alone:
            raise Conflict("the agent was restarted during the backup", interrupted=True)
        self._votes.setdefault(request.node_id, {})[_place(request)] = request.problem

    def problem(self, request: FreezeVote, node_ids: Collection[str]) -> str | None:
        """Why the attempt has failed; "": all have come without a problem; None: some are still to come."""
        place = _place(request)
        is_complete = True
        for node_id in sorted(node_ids):
            votes = self._votes.get(node_id, {})
            if problem := votes.get(place):
                return problem
            if place in votes:
                continue
            if later := [each for each in votes if each > place]:
                return votes[min(later)] or "the nodes of the backup did not freeze at the same time"
            is_complete = False
        return "" if is_complete else None


def _place(request: FreezeVote) -> tuple[int, int]:
    return request.attempt, _ORDER.index(request.meeting)
