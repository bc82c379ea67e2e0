"""What has a checksum or is a commit is downloaded once for a node."""

import asyncio
import hashlib
import os

import pytest

from daemon.jobspec.artifact_source import read_source
from daemon.model.artifact import Artifact
from daemon.node.artifacts.cache import Cache, key_of
from plugins.folder import Folder
from tests.support.artifactkit import a_node, tarball
from tests.support.webkit import Web, git_server, repository, serving

DATA = tarball(("bin/run", b"run"))
SUM = {"checksum": f"sha256:{hashlib.sha256(DATA).hexdigest()}"}


@pytest.fixture
def web():
    with serving(Web({"/app.tgz": DATA})) as web:
        yield web


@pytest.mark.thorough
async def test_tasks_that_start_together_download_a_file_once(tmp_path, web):
    with a_node(tmp_path) as node:
        places = [node.place(str(at)) for at in range(6)]
        await asyncio.gather(
            *(each.fetch(Artifact(source=f"{web.url}/app.tgz", options=SUM)) for each in places)
        )
        assert [each.read("local/bin/run") for each in places] == ["run"] * 6
        assert len(web.asked) == 1
        await places[0].fetch(Artifact(source=f"{web.url}/app.tgz"))
        assert len(web.asked) == 2, "without a checksum it may be another file by now"


async def test_a_damaged_file_in_the_cache_is_downloaded_again(tmp_path, web):
    with a_node(tmp_path) as node:
        artifact = Artifact(source=f"{web.url}/app.tgz", options=SUM)
        await node.place("a").fetch(artifact)
        (kept,) = (tmp_path / "artifacts").iterdir()
        assert kept.stat().st_mode & 0o777 == 0o600 and kept.stat().st_uid == os.geteuid()
        kept.write_bytes(b"damaged")
        place = node.place("b")
        await place.fetch(artifact)
        assert place.read("local/bin/run") == "run" and len(web.asked) == 2
        assert not kept.exists()


@pytest.mark.thorough
async def test_a_commit_is_there_when_its_server_is_gone(tmp_path):
    commit = repository(tmp_path / "git/repo")
    with a_node(tmp_path) as node:
        with git_server(tmp_path / "git") as web:
            artifact = Artifact(source=f"git::{web.url}/repo", options={"ref": commit})
            await node.place("a").fetch(artifact)
        place = node.place("b")
        await place.fetch(artifact)
        assert place.read("local/file") == "one" and (place.task / "local/.git/HEAD").exists()


def test_the_file_that_was_used_longest_ago_goes_first(tmp_path):
    cache = Cache(tmp_path / "cache", 10)

    def put(name, count):
        (tmp_path / name).write_bytes(bytes(count))
        with Folder.at(tmp_path) as folder:
            os.close(cache.put(name, folder, name))

    for at, name in enumerate("abc"):
        put(name, 3)
        os.utime(tmp_path / "cache" / name, (at, at))
    os.close(cache.open("a"))
    put("d", 5)
    assert sorted(os.listdir(tmp_path / "cache")) == ["a", "d"]
    put("too-large", 11)
    assert sorted(os.listdir(tmp_path / "cache")) == ["a", "d"] and cache.open("b") is None


def test_only_what_can_never_change_has_a_place_in_the_cache():
    url, commit = "https://a.example/x", "a" * 40
    strong, weak = {"checksum": f"sha256:{'1' * 64}"}, {"checksum": f"md5:{'1' * 32}"}

    def key(source, options):
        return key_of(read_source(source, options))

    assert (
        key(url, {}) == key(f"{url}?checksum=file:{url}.sum", {}) == key(f"git::{url}", {"ref": "main"}) == ""
    )
    assert key(url, strong) == key("https://mirror.example/y", strong) != ""
    # two files may have one md5 checksum, so another URL may stand for another file
    assert key(url, weak) != key("https://mirror.example/y", weak)
    # who knows the id of a commit may not be allowed to read its repository
    assert key(f"git::{url}", {"ref": commit}) != key("git::https://me:pw@a.example/x", {"ref": commit})


def test_repositories_that_older_agents_cached_with_their_passwords_are_removed(tmp_path):
    (tmp_path / f"git-{'a' * 40}-0").touch()
    assert Cache(tmp_path, 100).open("other") is None
    assert list(tmp_path.iterdir()) == []
