"""git over ssh, with a program `ssh` of the test that connects to nothing; and what of a URL stays in a repository."""

import os
import shlex
import shutil
import subprocess
import sys
from base64 import b64encode
from types import SimpleNamespace

import msgspec
import pytest

from daemon.fetch.credentials import ssh_command
from daemon.fetch.order import Limits, Order, Reply
from tests.support.webkit import git, git_server, repository

KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nabc\n-----END OPENSSH PRIVATE KEY-----\n"
#: a name server may answer for any name.
ANY_NAME = SimpleNamespace(look_up=lambda host, port: ["127.0.0.1"])
SSH = """#!/bin/sh
printf '%s\\n' "$@" >>"$HOME/../asked"
case "$*" in *down*) printf 'ssh: connect to host down port 22: Connection refused\\n' >&2; exit 255; esac
while [ $# -gt 1 ]; do
  [ "$1" = -i ] && cksum <"$2" >"$HOME/../used-key"
  shift
done
exec sh -c "git ${1#git-}"
"""


def clone(here, url, **facts):
    """Run the process that downloads, as the current user. Returns what is wrong, or ""."""
    limits = Limits(download_bytes=1 << 20, unpacked_bytes=1 << 20, files=300)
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
    return msgspec.json.decode(done.stdout.splitlines()[-1], type=Reply).error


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
@pytest.mark.sampled
def test_ssh_gets_the_key_and_connects_to_the_checked_address_of_a_known_host(here, tmp_path, key):
    repository(tmp_path / "repo")
    assert clone(here, f"ssh://git@localhost:2222{tmp_path}/repo", ssh_key=key) == ""
    assert (here / "out/file").read_text() == "two"
    asked = (here / "asked").read_text().splitlines()
    assert {"HostKeyAlias=[localhost]:2222", "StrictHostKeyChecking=yes", "git@localhost", "2222"} <= set(
        asked
    )
    assert any(each in asked for each in ("HostName=127.0.0.1", "HostName=::1"))
    assert (here / "used-key").exists() is bool(key)
    if key:
        assert (here / "used-key").read_text() == subprocess.check_output("cksum", input=KEY, text=True)
    assert files_with(here, b"PRIVATE KEY") == []


def files_with(folder, secret):
    return [path for path in folder.rglob("*") if path.is_file() and secret in path.read_bytes()]


@pytest.mark.parametrize(
    ("port", "known", "alias"),
    [(22, [], "h"), (2222, ["h"], "h"), (2222, ["h", "[h]:2222"], "[h]:2222"), (2222, [], "[h]:2222")],
)
@pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="needs ssh-keygen")
def test_a_host_key_is_looked_up_as_ssh_does_it(tmp_path, monkeypatch, port, known, alias):
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
    (tmp_path / "known").write_text("".join(f"{name} {key}\n" for name in known))
    monkeypatch.setattr("daemon.fetch.credentials.KNOWN_HOSTS", str(tmp_path / "known"))
    command = ssh_command(ANY_NAME, "h", port, key_fd=None, insecure=False)
    assert f"HostKeyAlias={alias}" in shlex.split(command)


def test_the_host_of_a_url_is_text_for_the_shell_in_which_git_starts_ssh(here):
    command = ssh_command(ANY_NAME, "a;touch${IFS}b", None, key_fd=None, insecure=False)
    subprocess.run(
        ["sh", "-c", f"{command} down"], cwd=here, env={**os.environ, "HOME": str(here)}, check=False
    )
    assert "HostKeyAlias=a;touch${IFS}b" in (here.parent / "asked").read_text().splitlines()
    assert os.listdir(here) == []


def test_the_reason_that_ssh_gives_is_told(here):
    told = clone(here, "ssh://git@localhost/down")
    assert "Connection refused" in told and "Please make sure" not in told


def test_ssh_to_a_refused_address_is_not_started(here):
    told = clone(here, "ssh://git@127.0.0.1/repo", refused=("loopback",))
    assert '127.0.0.1 is refused by "loopback"' in told
    assert not (here / "asked").exists()


def with_submodule(repo, path, url, inner):
    """Commit a submodule that is at the newest commit of the repository `inner`."""
    git(repo, "update-index", "--add", "--cacheinfo", f"160000,{git(inner, 'rev-parse', 'HEAD')},{path}")
    for key, value in (("path", path), ("url", url)):
        git(repo, "config", "-f", ".gitmodules", f"submodule.{path}.{key}", value)
    git(repo, "add", ".gitmodules")
    git(repo, "commit", "-qm", "submodule")


@pytest.fixture
def served(tmp_path):
    for name in ("repo", "inner"):
        repository(tmp_path / "git" / name)
    return tmp_path / "git"


@pytest.mark.parametrize(
    ("login", "in_url"), [("me:hunter2 /$'", "me:hunter2%20%2F$'"), ("hunter2:", "hunter2")]
)
@pytest.mark.thorough
def test_a_password_opens_nested_submodules_and_is_written_nowhere(here, served, login, in_url):
    repository(served / "leaf")
    with_submodule(served / "inner", "a leaf", "../leaf", served / "leaf")
    with_submodule(served / "repo", "part", "../inner", served / "inner")
    with git_server(served, login) as web:
        assert clone(here, f"{web.url}/repo".replace("://", f"://{in_url}@")) == ""
    assert (here / "out/part/a leaf/file").read_text() == "two"
    assert git(here / "out", "remote", "get-url", "origin") == f"{web.url}/repo"
    assert files_with(here, b"hunter2") == []


@pytest.mark.thorough
def test_a_password_is_not_given_to_the_host_of_a_submodule(here, served):
    with git_server(served, "me:hunter2") as web, git_server(served, "me:hunter2") as other:
        with_submodule(served / "repo", "part", f"{other.url}/inner", served / "inner")
        told = clone(here, f"{web.url}/repo".replace("://", "://me:hunter2@"))
    assert f"the submodule part ({other.url}/inner)" in told
    assert other.asked and not any("Authorization" in headers for _, headers in other.asked)


@pytest.mark.parametrize(
    ("url", "facts", "why"),
    [
        ("{}/inner", {}, "transport 'file' not allowed"),
        ("ssh://git@127.0.0.2{}/inner", {}, "needs sshkey in options"),
        ("git@127.0.0.2:{}/inner", {"ssh_key": KEY, "refused": ("127.0.0.2/32",)}, "127.0.0.2 is refused"),
    ],
)
@pytest.mark.sampled
def test_a_submodule_cannot_reach_what_the_job_cannot(here, served, url, facts, why):
    with_submodule(served / "repo", "part", url.format(served), served / "inner")
    with git_server(served) as web:
        told = clone(here, f"{web.url}/repo", **facts)
    assert why in told and "the submodule part" in told
    assert not (here / "asked").exists()


@pytest.mark.parametrize("scheme", ["http", "ssh"])
@pytest.mark.thorough
def test_a_submodule_over_ssh_is_fetched_from_its_own_host(here, served, scheme):
    with_submodule(served / "repo", "part", f"git@127.0.0.2:{served}/inner", served / "inner")
    with git_server(served) as web:
        base = web.url if scheme == "http" else f"ssh://git@127.0.0.1{served}"
        assert clone(here, f"{base}/repo", ssh_key=KEY) == ""
    assert (here / "out/part/file").read_text() == "two"
    hosts = [line for line in (here / "asked").read_text().splitlines() if line.startswith("HostName=")]
    assert hosts[-1] == "HostName=127.0.0.2"


@pytest.mark.parametrize(
    ("ref", "depth", "head", "described"),
    [
        ("", 0, "main", "v1-1-"),
        ("origin/next", 0, "next", "v1-1-"),
        ("refs/heads/next", 2, "next", "v1-1-"),
        ("v1", 0, "HEAD", "v1"),
        ("v1", 1, "HEAD", "v1"),
        ("refs/pull/1/head", 0, "HEAD", "v1"),
    ],
)
@pytest.mark.sampled
def test_the_result_is_a_clone_with_its_branch_and_tags(here, served, ref, depth, head, described):
    git(served / "repo", "update-ref", "refs/pull/1/head", "v1")
    git(served / "repo", "branch", "v1")  # the tag of this name wins
    with git_server(served) as web:
        assert clone(here, f"{web.url}/repo", ref=ref, depth=depth) == ""
        assert git(here / "out", "rev-parse", "--abbrev-ref", "HEAD") == head
        assert git(here / "out", "describe", "--tags").partition("g")[0] == described
        if head != "HEAD":
            assert "up to date" in git(here / "out", "pull")


def test_a_repository_without_a_default_branch_is_an_error(here, served):
    git(served / "repo", "symbolic-ref", "HEAD", "refs/heads/gone")
    with git_server(served) as web:
        assert "has no default branch" in clone(here, f"{web.url}/repo")
