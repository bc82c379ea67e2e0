"""What the client returns."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

#: failures that the text of a status lists.
_SHOWN = 10


@dataclass(frozen=True)
class Job:
    """A job of the cluster. `output`: the folder into which `Client.wait` writes its results."""

    id: str
    namespace: str
    output: Path | None = None
    #: "": that of the server.
    region: str = ""
    #: the one that `Client.run` has submitted; None: not known.
    version: int | None = field(default=None, compare=False)


@dataclass(frozen=True)
class Failure:
    """An input, or another allocation, that has failed. `number`: its position, from 0."""

    input: str
    number: int
    node: str
    cause: str
    last_lines: tuple[str, ...]
    is_out_of_memory: bool
    is_timed_out: bool

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Failure:
        return cls(
            data["Input"],
            data["Number"],
            data["NodeName"],
            data["Cause"],
            tuple(data["LastLines"] or ()),
            data["IsOutOfMemory"],
            data["IsTimedOut"],
        )

    def __str__(self) -> str:
        headline = f"{self.input or self.number!r} on {self.node}: {self.cause}"
        return "\n".join([headline, *(f"  | {line}" for line in self.last_lines)])


@dataclass(frozen=True)
class Status:
    """How far a batch job has got."""

    job_id: str
    total: int
    succeeded: int
    failed: int
    running: int
    is_over: bool
    is_stopped: bool
    #: the first thousand.
    failures: tuple[Failure, ...]
    #: one for each node on which no input can start.
    failed_starts: tuple[Failure, ...]
    #: why nothing runs.
    waits: tuple[str, ...]

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Status:
        return cls(
            job_id=data["JobID"],
            total=data["Total"],
            succeeded=data["Succeeded"],
            failed=data["Failed"],
            running=data["Running"],
            is_over=data["IsOver"],
            is_stopped=data["IsStopped"],
            failures=tuple(map(Failure.from_json, data["Failures"] or ())),
            failed_starts=tuple(map(Failure.from_json, data["FailedStarts"] or ())),
            waits=tuple(data["Waits"] or ()),
        )

    @property
    def ok(self) -> bool:
        """Whether all of it has succeeded."""
        return self.succeeded == self.total

    def __str__(self) -> str:
        headline = f'job "{self.job_id}": {self.succeeded} of {self.total} succeeded, {self.failed} failed'
        if self.is_stopped:
            headline += "; it was stopped"
        failures = (*self.failed_starts, *self.failures)[:_SHOWN]
        return "\n".join([headline, *self.waits, *map(str, failures)])
