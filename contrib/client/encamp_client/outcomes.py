"""The servers' verdict about a version of a job."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Outcome:
    """Whether a version has worked. `verdict` is a word such as "healthy", "failed" or "under-way"."""

    version: int
    verdict: str
    #: it has worked, and nothing more is to come.
    ok: bool
    #: neither it nor its revert is under way, blocked, or waiting for a promotion.
    is_final: bool
    headline: str
    details: tuple[str, ...]
    #: by name, how far each service is.
    services: Mapping[str, str]
    #: the verdict about the automatic revert; "": there was none.
    revert: str
    #: what is possible now, such as "roll-back".
    actions: tuple[str, ...]

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Outcome:
        outcome, revert = data["Outcome"], data["Revert"]
        details = [*(outcome["Details"] or ()), *(outcome["Warnings"] or ())]
        if revert:
            details.append(f"Rolling back to version {revert['ReturnsTo']}: {revert['Headline']}")
        if data["DataWarning"]:
            details.append(data["DataWarning"])
        return cls(
            version=outcome["Version"],
            verdict=outcome["Verdict"],
            ok=data["HasSucceeded"],
            is_final=data["IsFinal"],
            headline=outcome["Headline"],
            details=tuple(details),
            services={group["Group"]: group["Text"] for group in outcome["Groups"] or ()},
            revert=revert["Verdict"] if revert else "",
            actions=tuple(data["Actions"] or ()),
        )

    def __str__(self) -> str:
        return "\n".join([self.headline, *(f"  {line}" for line in self.details)])
