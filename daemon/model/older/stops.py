"""The reasons of stops that have only a description. Pure."""

from daemon.model.stops import StopReason

#: the sentences as they were released. Only those are listed whose reason decides something.
_REASONS = {
    "its node is down or gone": StopReason.NODE_LOST,
    "alloc was stopped for a move, restore or backup of a volume": StopReason.VOLUME,
    "It is paused for a backup, move or restore of its volume": StopReason.VOLUME,
}


def stop_reason_of(description: str) -> StopReason | None:
    """`description`: that of a stopped allocation, or of a restart on its node."""
    return _REASONS.get(description)
