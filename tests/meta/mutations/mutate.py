"""Small deliberate mistakes, and whether the tests see them.

A mutation replaces one piece of text in one file of a copy of the sources; then the tests of its layer run against
that copy. It is killed when they fail. Each must be found exactly once in its file, so that the list stays true.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path

from tests import ROOT

_COPIED = (
    "daemon",
    "plugins",
    "gossip",
    "tui",
    "tests",
    "contrib",
    "encamp.py",
    "setup.cfg",
    "pyproject.toml",
)
#: pytest with only what these tests need: it is started once for each mutation.
_PYTEST = (
    *(sys.executable, "-m", "pytest", "-x", "-q", "--tb=line", "--assert=plain", "--disable-plugin-autoload"),
    *("-p", "asyncio", "-p", "timeout", "-p", "hypothesispytest"),
    # what is found by chance proves nothing
    *("-m", "not long and not hypothesis"),
)
TIMEOUT_S = 300


@dataclass(frozen=True)
class Mutation:
    """`before` becomes `after` in `file`; `tests`: paths, and `-k` words, that must then fail."""

    file: str
    before: str
    after: str
    tests: tuple[str, ...]

    def __str__(self) -> str:
        """Its place and what changes, on one line."""
        return f"{self.file}: {' '.join(self.before.split())} -> {' '.join(self.after.split())}"

    @property
    def source(self) -> str:
        """The file as it is."""
        return (ROOT / self.file).read_text()


def copy_sources(directory: Path) -> None:
    """A copy of all that the tests need, with the compiled files."""
    for name in _COPIED:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, directory / name)
        else:
            shutil.copy(ROOT / name, directory / name)


def _write(file: Path, text: str) -> None:
    file.write_text(text)
    # Python would take the compiled file for current after a change of the same size within the same second
    Path(cache_from_source(file)).unlink(missing_ok=True)


def run_tests(mutation: Mutation, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run its tests on the mutated copy in `directory`. Raises: subprocess.TimeoutExpired."""
    file = directory / mutation.file
    _write(file, mutation.source.replace(mutation.before, mutation.after))
    try:
        return subprocess.run(
            [*_PYTEST, *mutation.tests],
            cwd=directory,
            env=os.environ | {"PYTHONPATH": str(directory)},
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
    finally:
        _write(file, mutation.source)


def survives(mutation: Mutation, directory: Path) -> str:
    """Empty when its tests fail as they should; otherwise their output."""
    try:
        done = run_tests(mutation, directory)
    except subprocess.TimeoutExpired:
        # a mistake that hangs the tests is seen as well.
        return ""
    # 1: tests failed. Anything else (nothing collected, usage) proves nothing.
    return (
        ""
        if done.returncode == 1
        else f"exit code {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-500:]}"
    )
