"""Judges the round `batch` by what its witness and the laptop have seen. Pure."""

import json
import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import PurePath
from typing import NamedTuple

#: a node has this long to store a result and to report the end of its run.
STORE_S = 5
#: by a way to fail in main.py: what the command must say about it.
CAUSES = {
    "exception": ("Exit Code: 1", "ValueError: this input is unreadable"),
    "exit": ("Exit Code: 7",),
    "message": ("Exit Code: 1", "this input has no header"),
}


@dataclass
class Attempt:
    """One run of an input."""

    input: str
    token: str
    machine: str
    start_s: float
    end_s: float = math.inf
    #: how it was told to fail; empty if it was not.
    failure: str = ""

    def is_cut_off_by(self, loss: Loss) -> bool:
        return self.machine == loss.machine and self.start_s <= loss.time_s < self.end_s


class Loss(NamedTuple):
    machine: str
    time_s: float


class Sighting(NamedTuple):
    """A file of the output folder has first had this content at this time."""

    name: str
    content: bytes
    time_s: float


def result_name(input_name: str) -> str:
    return f"{PurePath(input_name).name}.json"


def repeated_inputs(attempts: Sequence[Attempt], loss: Loss, retry_s: float) -> Iterator[str]:
    """An input runs again only if the power loss has cut it off, or if it has failed and is retried."""
    by_input = defaultdict(list)
    for attempt in attempts:
        by_input[attempt.input].append(attempt)
    for name, runs in by_input.items():
        for earlier, later in pairwise(runs):
            was_open = earlier.start_s <= loss.time_s <= earlier.end_s + STORE_S
            is_replaced = earlier.machine == loss.machine and was_open and later.start_s > loss.time_s
            is_retried = earlier.failure and earlier.start_s < retry_s < later.start_s
            if not is_replaced and not is_retried:
                yield (
                    f"{name!r} ran on {earlier.machine} at {earlier.start_s:.0f} s,"
                    f" and again on {later.machine} at {later.start_s:.0f} s"
                )


def repeated_after_arrival(attempts: Sequence[Attempt], sightings: Sequence[Sighting]) -> Iterator[str]:
    """A result that is on the laptop was stored, whatever has happened to its node."""
    arrived_s = {sighting.name: sighting.time_s for sighting in reversed(sightings)}
    for attempt in attempts:
        if attempt.start_s > arrived_s.get(result_name(attempt.input), math.inf):
            yield f"{attempt.input!r} ran on {attempt.machine} after its result had arrived"


def wrong_retry(attempts: Sequence[Attempt], failed: Sequence[str], retry_s: float) -> Iterator[str]:
    retried = sorted(attempt.input for attempt in attempts if attempt.start_s > retry_s)
    if retried != sorted(failed):
        yield f"the retry ran {retried}, and not {sorted(failed)}"


def wrong_builds(downloads: Sequence[str], machines: Sequence[str]) -> Iterator[str]:
    if sorted(downloads) != sorted(machines):
        yield f"each machine should download the dependency once, but they did so: {dict(Counter(downloads))}"


def wrong_results(
    files: Mapping[str, bytes], seals: Mapping[str, str], attempts: Sequence[Attempt]
) -> Iterator[str]:
    """The folder has the result of each input's last run, and nothing else. `seals`: by input that should have one."""
    last_tokens = {attempt.input: attempt.token for attempt in attempts}
    expected = {}
    for name, seal in seals.items():
        expected[result_name(name)] = json.dumps({"token": last_tokens.get(name), "seal": seal}).encode()
    for name in sorted(files.keys() | expected.keys()):
        if name not in files:
            yield f"{name!r} has not arrived"
        elif name not in expected:
            yield f"{name!r} has arrived, but no run that has succeeded wrote it"
        elif files[name] != expected[name]:
            yield f"{name!r} has {files[name]!r}, and not {expected[name]!r}"


def replaced_results(sightings: Sequence[Sighting]) -> Iterator[str]:
    for name, count in Counter(sighting.name for sighting in sightings).items():
        if count > 1:
            yield f"{name!r} has arrived with {count} different contents"


def wrong_listing(output: str, attempts: Sequence[Attempt]) -> Iterator[str]:
    """The command lists each failed input with its machine, cause and last lines, and no other input."""
    failed = {attempt.input: attempt for attempt in attempts if attempt.failure}
    _, *entries = f"\n{output}".split("\nFailed: ")
    if len(entries) != len(failed):
        yield f"{len(failed)} inputs have failed, but {len(entries)} are listed"
    for name, attempt in failed.items():
        entry = next((entry for entry in entries if entry.startswith(repr(name))), "")
        for text in (
            f"on {attempt.machine}",
            f"run {attempt.token} is about to fail",
            *CAUSES[attempt.failure],
        ):
            if text not in entry:
                yield f"the failure of {name!r} is not listed with {text!r}"
