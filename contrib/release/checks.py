"""The first step of `make release`: says why this commit cannot be released, and exits with 1 if there is a reason."""

import re
import subprocess
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path

from daemon.model.levels import LEVEL
from encamp import __version__
from tests import ROOT
from tests.released.sources import COMMITS

#: the code that decides what is stored.
_PRODUCT = ("daemon", "plugins", "gossip", "encamp")
_NUMBERS = re.compile(r"\d+\.\d+\.\d+")


def _git(checkout: Path, *words: str) -> str | None:
    """The output, or None if git fails."""
    done = subprocess.run(["git", *words], cwd=checkout, capture_output=True, text=True, timeout=60)
    return None if done.returncode else done.stdout.strip()


def _order(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]


def _check_version(checkout: Path, version: str) -> Iterator[str]:
    if not _NUMBERS.fullmatch(version):
        yield f"The version {version} in encamp/__init__.py is not MAJOR.MINOR.PATCH."
    client = tomllib.loads((checkout / "contrib/client/pyproject.toml").read_text())["project"]["version"]
    if client != version:
        yield f"The client's version in contrib/client/pyproject.toml is {client}; set it to {version}."
    tagged = _git(checkout, "rev-parse", "--verify", f"refs/tags/v{version}^{{commit}}")
    if tagged not in (None, _git(checkout, "rev-parse", "HEAD")):
        yield f"Another commit has the tag v{version}; raise the version in encamp/__init__.py."


def _check_changelog(checkout: Path, version: str) -> Iterator[str]:
    sections = [text.partition("\n") for text in (checkout / "CHANGELOG.md").read_text().split("\n## ")[1:]]
    if not sections or sections[0][0] != version or not sections[0][2].strip():
        yield f"CHANGELOG.md must begin with a section `## {version}` that says what is new."
        return
    for heading, _, _ in sections[1:]:
        if _NUMBERS.fullmatch(heading) and _NUMBERS.fullmatch(version) and _order(heading) >= _order(version):
            yield f"CHANGELOG.md already has the version {heading}; a release needs a higher one."


def _check_fixture(checkout: Path, version: str, level: int, commit: str | None) -> Iterator[str]:
    """`commit` has written the fixture of this level. A later release of the same level keeps that fixture."""
    head = _git(checkout, "rev-parse", "--short=8", "HEAD")
    remedy = (
        f'Set `{level}: "{head}"` in COMMITS of tests/released/sources.py, '
        f"run `.venv/bin/python -m tests.released.make {level}`, and commit both files."
    )
    if commit is None or not (checkout / f"tests/released/level{level}.tar.xz").exists():
        yield f"The data of feature level {level} has no fixture. {remedy}"
        return
    source = _git(checkout, "show", f"{commit}:encamp/__init__.py")
    if source is None:
        yield f"This clone lacks the commit {commit}, which has written the fixture; run `git fetch --unshallow`."
    elif f'__version__ = "{version}"' in source and _git(checkout, "diff", commit, "HEAD", "--", *_PRODUCT):
        yield f"The code has changed since {commit} wrote the fixture of feature level {level}. {remedy}"


def problems(checkout: Path, version: str, level: int, commits: Mapping[int, str]) -> Iterator[str]:
    if _git(checkout, "status", "--porcelain") != "":
        yield "A release is built from a commit: commit or remove what `git status` lists."
    yield from _check_version(checkout, version)
    yield from _check_changelog(checkout, version)
    yield from _check_fixture(checkout, version, level, commits.get(level))


if __name__ == "__main__":
    if reasons := list(problems(ROOT, __version__, LEVEL, COMMITS)):
        raise SystemExit("\n- ".join([f"This commit cannot be released as {__version__}:", *reasons]))
