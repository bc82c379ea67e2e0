"""What the helper process tells its server. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field

from daemon.model.alert import REJECTED

#: begins the problem of a message that is not retried, because some of its recipients have it.
PARTIAL = "a message was delivered only in part: "
#: in a problem, the receiver's own words follow this.
QUOTE = ", saying: "


@dataclass(frozen=True)
class Outcome:
    """The result of one attempt."""

    #: for users, without secrets; "": it has succeeded.
    problem: str = ""
    #: the pause that the receiver has asked for.
    retry_after_s: float = 0
    #: alert id -> its final problem, or "": the next attempt at a paging service leaves these out.
    paged: dict[str, str] = field(default_factory=dict)
    is_out_of_time: bool = False


def is_final(problem: str) -> bool:
    """Whether no other attempt follows."""
    return not problem or problem.startswith((REJECTED, PARTIAL))
