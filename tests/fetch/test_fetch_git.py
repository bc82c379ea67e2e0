"""git over ssh, with a program `ssh` of the test that connects to nothing; and what of a URL stays in a repository."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from base64 import b64encode
from types import SimpleNamespace

import msgspec
import pytest

from daemon.fetch.git import Git
from daemon.fetch.order import Limits, Order, Said
from tests.fetch.webkit import git, git_server, repository

KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nabc\n-----END OPENSSH PRIVATE KEY-----\n"
SSH = """#!/bin/sh
printf '%s\\n' "$@" >"$HOME/../asked"
while [ $# -gt 1 ]; do
  [ "$1" = -i ] && cp "$2" "$HOME/../used-key"
  shift
done
exec sh -c "git ${1#git-}"
"""


def clone(here, url, **facts):
    """Run the process that downloads, as the current user. Returns what is wrong, or ""."""
    limits = Limits(download_bytes=1 << 20, unpacked_bytes=1 << 20, files=100)
    folder = os.open(here, os.O_RDONLY)
    order = Order(
        url=url, name="repo", is_git=True, limits=limits, folder=folder, allow_loopback=True, **facts
    )
    done = subprocess.run(
        [sys.executable, "-P", "-m", "daemon.fetch"],
        input=msgspec.json.encode(order),
        pass_fds=[folder],
        env={"PATH": os.environ["PATH"], "PYTHONPATH": os.pathsep.join(filter(None, sys.path))},
        capture_output=True,
        check=True,
    )
    os.close(folder)
    return msgspec.json.decode(done.stdout.splitlines()[-1], type=Said).error


@pytest.fixture
def here(tmp_path, monkeypatch):
    """A folder for a download, with the test's own ssh on the path."""
    programs, folder = tmp_path / "bin", tmp_path / "here"
    programs.mkdir()
    folder.mkdir()
    (programs / "ssh").write_text(SSH)
    (programs / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    return folder


@pytest.mark.parametrize("key", [KEY, b64encode(KEY.encode()).decode(), ""])
def test_ssh_gets_the_key_and_connects_to_the_checked_address_of_a_known_host(here, tmp_path, key):
    repository(tmp_path / "repo")
    assert clone(here, f"ssh://git@localhost:2222{tmp_path}/repo", ssh_key=key) == ""
    assert (here / "out/file").read_text() == "two"
    asked = (here / "asked").read_text().splitlines()
    assert {"HostKeyAlias=localhost", "StrictHostKeyChecking=yes", "git@localhost", "2222"} <= set(asked)
    assert any(each in asked for each in ("HostName=127.0.0.1", "HostName=::1"))
    assert (here / "used-key").exists() is bool(key)
    if key:
        assert (here / "used-key").read_text() == KEY


def test_the_host_of_a_url_is_text_for_the_shell_in_which_git_starts_ssh(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    limits = Limits(download_bytes=1, unpacked_bytes=1, files=1)
    order = Order(url="ssh://git@a;touch${IFS}b/repo", name="repo", is_git=True, limits=limits)
    # a name server may answer for any name
    gate = SimpleNamespace(look_up=lambda host, port: ["127.0.0.1"])
    words = shlex.split(Git(order, gate)._ssh(), posix=True)
    assert "HostKeyAlias=a;touch${ifs}b" in words
    assert subprocess.run(["sh", "-c", f"true {Git(order, gate)._ssh()}"], check=True, cwd=tmp_path)
    assert os.listdir(tmp_path) == []


def test_ssh_to_a_refused_address_is_not_started(here):
    told = clone(here, "ssh://git@127.0.0.1/repo", refused=("loopback",))
    assert '127.0.0.1 is refused by "loopback"' in told
    assert not (here / "asked").exists()


def test_the_password_of_a_url_does_not_stay_in_the_repository(here, tmp_path):
    repository(tmp_path / "git/repo")
    with git_server(tmp_path / "git") as web:
        url = f"{web.url}/repo"
        assert clone(here, url.replace("://", "://me:hunter2@")) == ""
    assert git(here / "out", "remote", "get-url", "origin") == url
    assert not [
        path for path in (here / "out").rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()
    ]


def test_submodules_come_along_and_never_from_the_machine_itself(here, tmp_path):
    served = tmp_path / "git"
    repository(served / "inner")
    repository(served / "repo")
    with git_server(served) as web:
        allow = ("-c", "protocol.file.allow=always")
        git(served / "repo", *allow, "submodule", "add", "-q", str(served / "inner"), "part")
        git(served / "repo", "config", "-f", ".gitmodules", "submodule.part.url", "../inner")
        git(served / "repo", "commit", "-qam", "part")
        assert clone(here, f"{web.url}/repo") == ""
        assert (here / "out/part/file").read_text() == "two"
        for url in (str(served / "inner"), "ssh://git@127.0.0.1/inner"):
            git(served / "repo", "config", "-f", ".gitmodules", "submodule.part.url", url)
            git(served / "repo", "commit", "-qam", "elsewhere")
            other = here / url.partition(":")[0].strip("/").replace("/", "-")
            other.mkdir()
            told = clone(other, f"{web.url}/repo")
            assert f"transport '{'ssh' if url.startswith('ssh') else 'file'}' not allowed" in told
    assert not (here / "asked").exists()
