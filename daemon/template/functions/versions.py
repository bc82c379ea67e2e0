"""Semantic versions, and constraints such as `^1.2.0`, `~1.2`, `>=1.2, <2` and `1.x || 3.x`."""

import re
from typing import NamedTuple

_VERSION = re.compile(r"v?(\d+)(?:\.(\d+))?(?:\.(\d+))?(?:-([0-9A-Za-z.-]+))?(?:\+([0-9A-Za-z.-]+))?")
_RULE = re.compile(
    r"(?P<sign>!=|>=|=>|<=|=<|>|<|=|~>|~|\^)?\s*v?(?P<major>\d+|[xX*])(?:\.(?P<minor>\d+|[xX*]))?"
    r"(?:\.(?P<patch>\d+|[xX*]))?(?:-(?P<before>[0-9A-Za-z.-]+))?(?:\+[0-9A-Za-z.-]+)?"
)
Numbers = tuple[int, int, int]


class Version(NamedTuple):
    """`before`: the name of a pre-release; `build`: metadata, which does not count."""

    numbers: Numbers
    before: str = ""
    build: str = ""

    @property
    def order(self) -> tuple[object, ...]:
        """For comparing: a pre-release comes before its release, and numbers before words."""
        parts = tuple(
            (0, int(part), "") if part.isdecimal() else (1, 0, part) for part in self.before.split(".")
        )
        return (self.numbers, not self.before, parts)


def version(text: str) -> Version:
    """Raises: ValueError."""
    found = _VERSION.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is no version")
    major, minor, patch = (int(found[at] or 0) for at in (1, 2, 3))
    return Version((major, minor, patch), found[4] or "", found[5] or "")


def compare(constraint: str, text: str) -> bool:
    """Whether a version fits. Raises: ValueError."""
    tested = version(text)
    found = []
    for choice in constraint.split("||"):
        choice = re.sub(r"(\S+)\s+-\s+(\S+)", r">=\1 <=\2", choice.strip()) or "*"
        rules, end = [], 0
        for rule in _RULE.finditer(choice):
            if choice[end : rule.start()].strip(" ,"):
                break
            rules.append(_fits(rule, tested))
            end = rule.end()
        if choice[end:].strip(" ,") or not rules:
            raise ValueError(f"{constraint!r} is no constraint on versions")
        found.append(all(rules))
    return any(found)


def _fits(rule: re.Match[str], tested: Version) -> bool:
    given = [rule[name] for name in ("major", "minor", "patch")]
    known = next((at for at, part in enumerate(given) if part is None or part in "xX*"), 3)
    major, minor, patch = (int(part) if at < known and part else 0 for at, part in enumerate(given))
    low = Version((major, minor, patch), rule["before"] or "")
    if tested.before and not low.before:
        return False  # pre-releases fit only where one is named
    sign = rule["sign"] or "="
    if sign == "^":
        first = next((at for at, part in enumerate(low.numbers[:known]) if part), max(known - 1, 0))
        return tested.order >= low.order and tested.numbers < _next(low.numbers, first + 1 if known else 0)
    if sign in ("~", "~>"):
        return tested.order >= low.order and tested.numbers < _next(low.numbers, min(known, 2))
    is_within = (
        low.numbers <= tested.numbers < _next(low.numbers, known) if known < 3 else tested[:2] == low[:2]
    )
    if sign in ("=", "!="):
        return is_within == (sign == "=")
    if sign == ">":
        return tested.order > low.order and not is_within
    if sign == "<":
        return tested.order < low.order
    return (tested.order >= low.order) if sign in (">=", "=>") else tested.order < low.order or is_within


def _next(numbers: Numbers, known: int) -> Numbers:
    """The first version that no longer has these parts."""
    if not known:
        return (2**63, 0, 0)
    major, minor, patch = numbers
    return ((major + 1, 0, 0), (major, minor + 1, 0), (major, minor, patch + 1))[known - 1]
