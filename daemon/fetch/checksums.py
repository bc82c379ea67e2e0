"""Computes and compares checksums, and finds that of a file in a list such as SHA256SUMS."""

import hashlib
import re
from collections.abc import Sequence
from io import BufferedIOBase
from itertools import takewhile
from typing import BinaryIO, cast

from daemon.fetch.order import Order, WrongFile, shown
from daemon.folders.text import legible_part

_TYPES = {32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}
#: coreutils begins a line with a backslash if it has escaped the name.
_FORMS = (
    re.compile(r"\\?[\w-]+ ?\((?P<name>.+)\) ?= ?(?P<hex>[0-9a-fA-F]+)"),
    re.compile(r"\\?(?P<hex>[0-9a-fA-F]+)(?:\s+\*?(?P<name>.*))?"),
)


def checksum_of(file: BinaryIO, like: str) -> str:
    """The checksum of a whole file as TYPE:HEX, of the same type as `like`. The file is rewound."""
    kind = like.partition(":")[0]
    file.seek(0)
    digest = hashlib.file_digest(cast(BufferedIOBase, file), lambda: hashlib.new(kind, usedforsecurity=False))
    file.seek(0)
    return f"{kind}:{digest.hexdigest()}"


def verify(order: Order, file: BinaryIO, accepted: Sequence[str]) -> None:
    """Check that the file has one of these checksums, if there are any. Raises: WrongFile."""
    if accepted and (found := checksum_of(file, accepted[0])) not in accepted:
        kind, _, value = found.partition(":")
        wanted = " or ".join(each.partition(":")[2] for each in accepted[:3])
        raise WrongFile(
            f"{shown(order.url)} has the {kind} checksum {value}, and the job expects {wanted}: the "
            "file has changed, or the checksum belongs to another file"
        )


def find_sums(data: bytes, *paths: str) -> list[str]:
    """The checksums, as TYPE:HEX, of the lines whose names match one of the paths best.

    The best name shares the most trailing components with a path. In a list of one line the name does not matter.
    Several are returned only if the list does not tell them apart.
    """
    lines = _lines(data)
    scores = [max(_score(name, path) for path in paths) for name, _ in lines]
    best = max(scores, default=(0, False))
    if not best[0] and len(lines) > 1:
        return []
    found = [checksum for (_, checksum), score in zip(lines, scores, strict=True) if score == best]
    # one type is computed: the strongest
    longest = max(map(len, found), default=0)
    return [each for each in dict.fromkeys(found) if len(each) == longest]


def _lines(data: bytes) -> list[tuple[str, str]]:
    """(name, checksum) of all lines that have a checksum."""
    found = []
    for line in legible_part(data).splitlines():
        match = next(filter(None, (form.fullmatch(line.strip()) for form in _FORMS)), None)
        if match and len(match["hex"]) in _TYPES:
            found.append((match["name"] or "", f"{_TYPES[len(match['hex'])]}:{match['hex'].lower()}"))
    return found


def _score(name: str, path: str) -> tuple[int, bool]:
    """How many trailing components both have in common, and whether these are the whole name."""
    listed, ours = (
        [part for part in reversed(re.split(r"[/\\]", text)) if part not in ("", ".")]
        for text in (name, path)
    )
    common = len(list(takewhile(lambda pair: pair[0] == pair[1], zip(listed, ours, strict=False))))
    return common, common == len(listed)
