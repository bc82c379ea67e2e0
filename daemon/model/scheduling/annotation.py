"""The counts that describe a plan. Commands need them without the rest of a plan. Pure."""

from daemon.model.base import Wire


class GroupAnnotation(Wire, frozen=True, kw_only=True):
    """What a plan does to one group. `job plan` prints it."""

    ignore: int = 0
    place: int = 0
    migrate: int = 0
    stop: int = 0
    in_place_update: int = 0
    destructive_update: int = 0
    canary: int = 0
    preemptions: int = 0
    reschedule_now: int = 0
    reschedule_later: int = 0
