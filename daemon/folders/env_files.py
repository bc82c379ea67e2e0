"""Recognizes the files in which a project keeps its private values."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

_NAME = re.compile(r"\.env([._-].*)?|.+\.env(\.local)?", re.DOTALL)
_TEMPLATE_WORDS = frozenset(("example", "examples", "sample", "template", "tmpl", "tpl", "dist"))
_ASSIGNED = re.compile(rb"""(?m)^[^#=\n]*[=:](?![ \t]*(""|'')?[ \t]*(\r?$|[ \t]#))""")
#: they hold other people's code.
_LIBRARIES = ("node_modules", "vendor", "site-packages")
_DEPTH_MAX = 3
_SECRET_BYTES_MIN = 5
BYTES_MAX = 1 << 20


def has_env_name(name: str) -> bool:
    """Whether it is `.env`, or like `.env.local` and `staging.env`."""
    return _NAME.fullmatch(name) is not None


def is_template(name: str) -> bool:
    """Whether a file such as `.env.example` only shows what to set."""
    return not _TEMPLATE_WORDS.isdisjoint(re.split(r"[._-]", name.lower()))


def _read(path: str) -> bytes:
    if not os.path.isfile(path) or not os.access(path, os.R_OK):
        return b""
    with open(path, "rb") as file:
        return file.read(BYTES_MAX)


def content_of(path: str) -> bytes:
    """Empty unless it is a readable file that gives a variable a value."""
    content = _read(path)
    return content if _ASSIGNED.search(content) else b""


def secret_in(path: str) -> bytes:
    """Empty unless it is a readable file, and too long for another one to have its content by chance."""
    content = _read(path)
    return content if len(content.strip()) >= _SECRET_BYTES_MIN else b""


def is_private(path: str) -> bool:
    """Whether it is an env file by its name, and has values."""
    name = os.path.basename(path)
    return has_env_name(name) and not is_template(name) and bool(content_of(path))


def env_files_below(folder: str, depth: int = 0) -> Iterator[str]:
    """The paths with such names in a folder and in its first levels, templates too."""
    try:
        with os.scandir(folder) as listing:
            entries = list(listing)
    except OSError:
        return
    for entry in entries:
        if not entry.is_dir(follow_symlinks=False):
            if has_env_name(entry.name):
                yield entry.path
        elif depth < _DEPTH_MAX and entry.name not in (".git", *_LIBRARIES):
            yield from env_files_below(entry.path, depth + 1)
