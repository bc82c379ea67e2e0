"""What the helper process tells its server. Pure."""

from dataclasses import dataclass, field
from enum import StrEnum


class Fate(StrEnum):
    """What becomes of a message after an attempt."""

    DELIVERED = "delivered"
    RETRIED = "retried"
    #: it is not retried, because it would block the later ones.
    REJECTED = "rejected"
    #: it is not retried, because some of its recipients have it.
    PARTIAL = "partial"


_INTRODUCTIONS = {
    Fate.REJECTED: "a message was rejected: ",
    Fate.PARTIAL: "a message was delivered only in part: ",
}


@dataclass(frozen=True)
class Outcome:
    """The result of one attempt. Its texts have no secrets."""

    fate: Fate = Fate.DELIVERED
    #: why it has failed, in our words.
    reason: str = ""
    #: the receiver's own words.
    quote: str = ""
    #: the pause that the receiver has asked for.
    retry_after_s: float = 0
    #: alert id -> its final outcome: the next attempt at a paging service leaves these out.
    paged: dict[str, Outcome] = field(default_factory=dict)
    is_out_of_time: bool = False

    @property
    def is_final(self) -> bool:
        """Whether no other attempt follows."""
        return self.fate is not Fate.RETRIED

    @property
    def summary(self) -> str:
        """The problem without the receiver's words, which may have a new request id each time."""
        return _INTRODUCTIONS.get(self.fate, "") + self.reason

    @property
    def problem(self) -> str:
        """The whole text for users; "" after a delivery."""
        return f"{self.summary}, saying: {self.quote}" if self.quote else self.summary
