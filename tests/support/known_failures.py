"""Violations of the guarantees, and the list of those that are known and not yet fixed: tests/known_failures.toml."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from tests import ROOT

LIST = ROOT / "tests" / "known_failures.toml"


@dataclass(frozen=True)
class Violation:
    """What a checker of the simulation or of `make chaos` has found."""

    guarantee: int
    #: the name of the check, such as "planned-outage".
    check: str
    #: the job, volume or port that was harmed.
    subject: str
    #: the names of the operations and faults that may have caused it.
    during: frozenset[str]
    #: when it began, in seconds since the start of the run.
    time_s: float
    message: str


class KnownFailure(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of the list, whose head explains the fields."""

    fault: str
    checks: tuple[str, ...]
    subjects: tuple[str, ...] = ()
    during: tuple[str, ...] = ()
    says: str = ""
    round: str = ""
    plan: str = ""
    seed: int | None = None

    def __post_init__(self) -> None:
        if bool(self.round) == bool(self.plan) or bool(self.plan) != (self.seed is not None):
            raise ValueError("an entry needs either a round, or a plan and a seed")

    def explains(self, violation: Violation) -> bool:
        """Whether the violation is one that this fault causes."""
        if violation.check not in self.checks or self.says not in violation.message:
            return False
        if self.subjects and violation.subject not in self.subjects:
            return False
        if not self.during:
            return True
        return any(set(causes.split("+")) <= violation.during for causes in self.during)


def load(path: Path = LIST) -> list[KnownFailure]:
    """All entries: those with a `round` belong to `make chaos`, and those with a `plan` to the simulation."""
    return msgspec.convert(tomllib.loads(path.read_text()).get("failure", []), list[KnownFailure])


def unexplained(violations: Iterable[Violation], known: list[KnownFailure]) -> list[Violation]:
    """The violations that none of these entries explains."""
    return [violation for violation in violations if not any(entry.explains(violation) for entry in known)]
