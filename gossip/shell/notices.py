"""Writes the core's messages to the log; a condition that lasts is not told again and again."""

import logging

from gossip import limits
from gossip.core.actions import Notice

log = logging.getLogger("gossip")

_LEVELS = {
    "buried": logging.WARNING,
    "conflict": logging.ERROR,
    "udp_blocked": logging.WARNING,
    "paused": logging.WARNING,
}

_LASTING_S = {"udp_blocked": 3600.0, "late": 60.0}
"""Kinds that describe a condition, not a change, with the seconds until the same one is told again."""


class Notices:
    """The messages of one member."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._told: dict[tuple[str, str], tuple[float, int]] = {}
        """When a lasting condition was told, and how often it was noticed since then."""

    def tell(self, notice: Notice, now: float) -> None:
        """Write the message, unless it was written a short time ago."""
        text = notice.text
        key = (notice.kind, notice.member)
        if notice.kind in _LASTING_S:
            told_s, again = self._told.pop(key, (float("-inf"), 0))
            if now - told_s < _LASTING_S[notice.kind]:
                self._told[key] = (told_s, again + 1)
                return
            if again:
                text += f" ({again} more times since the last message)"
            if len(self._told) >= limits.CONDITIONS_TOLD_MAX:
                del self._told[next(iter(self._told))]
            self._told[key] = (now, 0)
        if notice.member == self._name and notice.kind in ("late", "paused"):
            log.log(
                _LEVELS.get(notice.kind, logging.INFO), "%s; if this recurs, the machine is overloaded", text
            )
            return
        log.log(_LEVELS.get(notice.kind, logging.INFO), "%s: %s %s: %s", self._name, *key, text)
