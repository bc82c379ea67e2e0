"""Finds what pip may have done to encamp for another package: replaced or deleted its files, or changed its libraries.

It reads the few files itself, because importlib.metadata would cost every agent 2 MB.
"""

import base64
import hashlib
import operator
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

REMEDY = "`encamp help install` shows how to repair it."
_COMPARISONS = {">=": operator.ge, "==": operator.eq, "<": operator.lt}
_SITE = Path(__file__).parent.parent


def damage(site: Path = _SITE) -> str:
    """A clause, or "". A checkout has no record to compare with. Blocking."""
    found: list[str] = []
    for info in site.glob("encamp-[0-9]*.dist-info"):
        with suppress(OSError, ValueError):
            found += _changed_files(site, (info / "RECORD").read_text(errors="replace"))
            found += wrong_libraries(site, (info / "METADATA").read_text(errors="replace"))
    return f"another package has damaged encamp's installation: {'; '.join(found[:5])}" if found else ""


def _changed_files(site: Path, record: str) -> Iterator[str]:
    """A package with one of these common names has at least its `__init__.py`."""
    for name, wanted in re.findall(
        r"(?m)^((?:daemon|plugins|gossip|tui)/__init__\.py),sha256=([\w-]+)", record
    ):
        if not (site / name).exists():
            yield f"{name} is missing"
            continue
        digest = hashlib.sha256((site / name).read_bytes()).digest()
        if base64.urlsafe_b64encode(digest).decode().rstrip("=") != wanted:
            yield f"{name} was replaced"


def wrong_libraries(site: Path, metadata: str) -> Iterator[str]:
    """The requirements in a package's metadata that the installed versions do not meet."""
    folders = (info.stem.partition("-") for info in site.glob("*.dist-info"))
    versions = {_normalized(name): version for name, _, version in folders}
    for name, bounds in re.findall(r"(?m)^Requires-Dist: ([\w.-]+) ?([^;\n]*)$", metadata):
        if (version := versions.get(_normalized(name))) is None:
            continue  # it may be in another directory
        for sign, bound in re.findall(r"(>=|==|<)([\d.]+)", bounds):
            if not _COMPARISONS[sign](_numbers(version), _numbers(bound)):
                yield f"{name} is {version}, but must be {sign}{bound}"


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def _numbers(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", f"{version}.0.0")[:3]]
