"""`make release` refuses a commit whose version, changelog or fixture is not in order."""

import subprocess

import pytest

from contrib.release.checks import problems


class Checkout:
    """Version 1.2.0, whose code has written the fixture of level 7."""

    def __init__(self, folder):
        self.folder = folder
        self.git("init", "-q")
        self.set_version("1.2.0")
        self.commits = {7: self.git("rev-parse", "HEAD")}
        self.commit("tests/released/level7.tar.xz", "data")

    def git(self, *words):
        identity = ("-c", "user.name=ada", "-c", "user.email=ada@example.com")
        return subprocess.check_output(["git", *identity, *words], cwd=self.folder, text=True).strip()

    def commit(self, name, text):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "-qm", name)

    def set_version(self, version):
        self.version = version
        self.commit("encamp/__init__.py", f'__version__ = "{version}"')
        self.commit("contrib/client/pyproject.toml", f'[project]\nversion = "{version}"')
        self.commit("CHANGELOG.md", f"# Changelog\n\n## {version}\n\nNew.\n\n## 1.1.10\n\nOld.\n")

    def problems(self, level=7):
        return list(problems(self.folder, self.version, level, self.commits))


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_a_prepared_commit_passes_also_with_its_tag(checkout):
    assert checkout.problems() == []
    checkout.git("tag", "-am", "release", "v1.2.0")
    assert checkout.problems() == []

    checkout.commit("README.md", "more")
    (problem,) = checkout.problems()
    assert "Another commit has the tag v1.2.0" in problem


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("contrib/client/pyproject.toml", '[project]\nversion = "1.1.0"', "set it to 1.2.0"),
        ("CHANGELOG.md", "# Changelog\n", "must begin with a section `## 1.2.0`"),
        ("CHANGELOG.md", "# Changelog\n\n## Unreleased\n\nNew.\n\n## 1.2.0\n\nOld.\n", "must begin"),
        ("CHANGELOG.md", "# Changelog\n\n## 1.2.0\n\n## 1.1.0\n\nOld.\n", "must begin"),
        ("CHANGELOG.md", "# Changelog\n\n## 1.2.0\n\nNew.\n\n## 1.10.0\n\nOld.\n", "the version 1.10.0"),
        ("daemon/state.py", "changed", "The code has changed"),
    ],
)
def test_each_problem_is_named(checkout, name, text, expected):
    checkout.commit(name, text)
    (problem,) = checkout.problems()
    assert expected in problem


def test_all_problems_are_named_at_once(checkout):
    checkout.set_version("1.3.0.dev1")
    (checkout.folder / "notes.txt").write_text("forgotten")
    uncommitted, version, fixture = checkout.problems(level=8)
    assert "git status" in uncommitted
    assert "MAJOR.MINOR.PATCH" in version
    assert "tests.released.make 8" in fixture


def test_a_later_release_of_the_same_level_keeps_the_fixture(checkout):
    checkout.commit("daemon/state.py", "a fix")
    checkout.set_version("1.2.1")
    assert checkout.problems() == []
