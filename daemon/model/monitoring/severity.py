"""The severity of each status word. Alerts, the command and both UIs go by this table. Pure."""

from enum import StrEnum


class Severity(StrEnum):
    """The values are the names of the web UI's styles."""

    OK = "good"
    #: it will change by itself, for the better or the worse.
    TRANSIENT = "busy"
    WARNING = "warn"
    CRITICAL = "bad"
    #: nothing is meant to happen.
    INACTIVE = "quiet"

    @property
    def is_fine(self) -> bool:
        return self in (Severity.OK, Severity.INACTIVE)

    @property
    def is_problem(self) -> bool:
        return self in (Severity.WARNING, Severity.CRITICAL)


_WORDS = {
    Severity.OK: "healthy active running ready passing successful success alive eligible stable leader",
    Severity.TRANSIENT: "pending deploying starting initializing canary queued waiting deleting incoming offline",
    Severity.WARNING: "degraded restarting reverted draining ineligible paused warning unknown disconnected "
    "quarantined disk-full held suspect promotable found unfilled",
    Severity.CRITICAL: "failed blocked unhealthy unavailable failing failure down lost abandoned critical",
    Severity.INACTIVE: "complete idle stopped dead left canceled cancelled removed unchecked superseded",
}
SEVERITY_OF = {word: severity for severity, words in _WORDS.items() for word in words.split()}
