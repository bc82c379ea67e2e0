"""A git repository, and watchers that follow it poll by poll."""

import subprocess

import pytest

from daemon.cli.apply.changes import Prune
from daemon.cli.apply.sets import ApplySet
from daemon.cli.apply.watch import Watch
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console


class Repository:
    def __init__(self, path, capfd):
        self.path, self._capfd = path, capfd
        path.mkdir()
        self.git("init", "-q")

    def git(self, *words):
        line = ["git", "-C", self.path, "-c", "user.name=a", "-c", "user.email=a@example.test", *words]
        subprocess.run(line, capture_output=True, check=True)

    def commit(self, files):
        for name, text in files.items():
            (self.path / name).parent.mkdir(exist_ok=True)
            (self.path / name).unlink() if text is None else (self.path / name).write_text(text)
        self.git("add", "-A")
        self.git("commit", "-qm", "change")

    def watcher(self, path="a", heals=False):
        of = ApplySet.of(f"{self.path} {path}", "", path)
        watch = Watch(Settings(), Console(), str(self.path), "HEAD", path, of, Prune.LAST, (), heals)

        def poll():
            watch.poll(self.path.with_name(f"checkout-{path}"))
            return "".join(self._capfd.readouterr())

        return poll


@pytest.fixture
def repository(tmp_path, capfd, regions):
    return Repository(tmp_path / "ops", capfd)


def git(folder, *words):
    identity = ("-c", "user.name=Ada", "-c", "user.email=ada@example.com")
    subprocess.run(["git", "-C", folder, *identity, *words], check=True, capture_output=True)


def commit(folder, message):
    if not (folder / ".git").exists():
        git(folder, "init", "--initial-branch=main")
    git(folder, "add", ".")
    git(folder, "commit", "--allow-empty", "-m", message)
