"""What an artifact block does, case by case: where files appear, with which mode and owner, and what fails."""

import bz2
import gzip
import hashlib
import io
import lzma
import os
import zipfile
from compression import zstd

import pytest

from daemon.model.artifact import Artifact
from daemon.node.runner.hooks.artifacts import ArtifactError
from plugins.driver import Capabilities
from tests.support.artifactkit import a_node, mode_of, node, tarball, web
from tests.support.webkit import Answer, Web, git_server, repository, serving

__all__ = ["node", "web"]


@pytest.fixture
def place(node):
    return node.place()


async def trouble(place, *artifacts):
    with pytest.raises(ArtifactError) as caught:
        await place.fetch(*artifacts)
    return str(caught.value)


async def test_a_plain_file_without_a_destination_is_in_local_under_its_name(place, web):
    await place.fetch(Artifact(source=f"{web.url}/app.txt"))
    file = place.task / "local/app.txt"
    assert file.read_text() == "hello"
    assert (mode_of(file), file.stat().st_uid) == (0o644, os.geteuid())
    assert place.events == ["Downloading app.txt"]
    assert os.listdir(place.task / "private") == ["artifacts"]


async def test_folders_of_a_destination_are_made_and_the_file_keeps_its_name(place, web):
    await place.fetch(Artifact(source=f"{web.url}/app.txt", destination="local/new/dir"))
    assert place.read("local/new/dir/app.txt") == "hello"


async def test_with_mode_file_the_destination_is_the_file(place, web):
    await place.fetch(
        Artifact(source=f"{web.url}/app.txt", destination="local/renamed", mode="file"),
        Artifact(source=f"{web.url}/app.txt", mode="file"),
    )
    assert place.names() == ["app.txt", "renamed"]


async def test_an_archive_is_unpacked_without_its_setuid_bits_and_with_its_links(place, web):
    web.pages["/a.tgz"] = tarball(
        ("bin/run", b"run"), ("current", "-> bin/run"), ("same", "= bin/run"), mode=0o4755
    )
    await place.fetch(Artifact(source=f"{web.url}/a.tgz"))
    assert mode_of(place.task / "local/bin/run") == 0o755
    assert os.readlink(place.task / "local/current") == "bin/run"
    assert place.read("local/current") == place.read("local/same") == "run"


@pytest.mark.parametrize("ending", ["tar", "tar.gz", "tar.bz2", "tbz2", "tar.xz", "txz", "tar.zst", "zip"])
@pytest.mark.sampled
async def test_every_kind_of_archive_is_unpacked(place, web, ending):
    kind = {"tar": "", "gz": "gz", "bz2": "bz2", "xz": "xz"}.get(
        ending.replace("tbz2", "bz2").replace("txz", "xz").split(".")[-1], ""
    )
    data = tarball(("a/b", b"inside"), kind=kind)
    if ending == "tar.zst":
        data = zstd.compress(data)
    if ending == "zip":
        file = io.BytesIO()
        with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("a/b", "inside")
        data = file.getvalue()
    web.pages[f"/x.{ending}"] = data
    await place.fetch(Artifact(source=f"{web.url}/x.{ending}"))
    assert place.read("local/a/b") == "inside"


async def test_an_archive_stays_packed_or_is_unpacked_as_the_option_says(place, web):
    web.pages["/download"] = web.pages["/app.tgz"]
    await place.fetch(
        Artifact(source=f"{web.url}/app.tgz", destination="local/packed", options={"archive": "false"}),
        Artifact(source=f"{web.url}/download", destination="local/unpacked", options={"archive": "tgz"}),
    )
    assert place.names("local/packed") == ["app.tgz"]
    assert place.read("local/unpacked/bin/run") == "run"


@pytest.mark.parametrize(
    ("ending", "pack"), [("gz", gzip.compress), ("bz2", bz2.compress), ("xz", lzma.compress)]
)
async def test_one_packed_file_is_unpacked_only_with_mode_file(place, web, ending, pack):
    web.pages[f"/f.txt.{ending}"] = pack(b"text")
    artifact = Artifact(source=f"{web.url}/f.txt.{ending}")
    assert 'mode = "file" unpacks it' in await trouble(place, artifact)
    await place.fetch(Artifact(source=artifact.source, destination="local/f.txt", mode="file"))
    assert place.names() == ["f.txt"] and place.read("local/f.txt") == "text"


async def test_a_file_with_another_checksum_never_appears(place, web):
    wanted = "0" * 64
    told = await trouble(
        place, Artifact(source=f"{web.url}/app.txt", options={"checksum": f"sha256:{wanted}"})
    )
    assert wanted in told and hashlib.sha256(b"hello").hexdigest() in told and "app.txt" in told
    assert place.names() == []


@pytest.mark.parametrize("kind", ["md5", "sha1", "sha256", "sha512"])
@pytest.mark.sampled
async def test_a_file_with_the_right_checksum_appears(place, web, kind):
    value = hashlib.new(kind, b"hello").hexdigest()
    await place.fetch(Artifact(source=f"{web.url}/app.txt", options={"checksum": f"{kind}:{value}"}))
    assert place.names() == ["app.txt"]


@pytest.mark.thorough
async def test_a_checksum_may_stand_in_the_url_or_in_a_file_of_the_server(place, web):
    value = hashlib.sha256(b"hello").hexdigest()
    web.pages["/SUMS"] = f"{'1' * 64}  other.txt\n{value} *app.txt\n".encode()
    web.pages["/WRONG"] = f"SHA256 (app.txt) = {'2' * 64}\n".encode()
    url = f"{web.url}/app.txt"
    await place.fetch(
        Artifact(source=f"{url}?checksum={value}", destination="local/a"),
        Artifact(source=f"{url}?checksum=file:{web.url}/SUMS", destination="local/b"),
        Artifact(source=url, options={"checksum": f"file:{web.url}/SUMS"}, destination="local/c"),
    )
    assert place.names() == ["a", "a/app.txt", "b", "b/app.txt", "c", "c/app.txt"]
    assert "2" * 64 in await trouble(place, Artifact(source=f"{url}?checksum=file:{web.url}/WRONG"))
    assert "no checksum for app.tgz" in await trouble(
        place, Artifact(source=f"{web.url}/app.tgz?checksum=file:{web.url}/SUMS")
    )


async def test_git_clones_into_local_and_into_a_folder_of_its_own(place, tmp_path):
    repository(tmp_path / "git/repo")
    with git_server(tmp_path / "git") as web:
        url = f"git::{web.url}/repo"
        await place.fetch(
            Artifact(source=url),
            Artifact(source=url, destination="local/tagged", options={"ref": "v1"}),
            Artifact(source=url, destination="local/branch", options={"ref": "next", "depth": "1"}),
        )
    assert place.read("local/file") == place.read("local/branch/file") == "two"
    assert place.read("local/tagged/file") == "one"
    assert (place.task / "local/tagged/.git/shallow").exists() is False
    assert (place.task / "local/branch/.git/shallow").exists()
    assert (place.task / "local/file").stat().st_uid == os.geteuid()


@pytest.mark.thorough
async def test_git_gives_one_folder_or_one_file_of_a_repository(place, tmp_path):
    repository(tmp_path / "git/repo")
    with git_server(tmp_path / "git") as web:
        url = f"git::{web.url}/repo"
        await place.fetch(
            Artifact(source=f"{url}//sub", destination="local/sub"),
            Artifact(source=f"{url}//sub/inner", destination="local/one", mode="file"),
        )
        told = await trouble(place, Artifact(source=f"{url}//missing"))
    assert place.names() == ["one", "sub", "sub/inner"]
    assert "repo has no directory or file 'missing'" in told


@pytest.mark.thorough
async def test_a_commit_is_fetched_by_its_id_also_with_a_depth(place, tmp_path):
    commit = repository(tmp_path / "git/repo")
    with git_server(tmp_path / "git") as web:
        url = f"git::{web.url}/repo"
        await place.fetch(
            Artifact(source=url, destination="local/a", options={"ref": commit}),
            Artifact(source=url, destination="local/b", options={"ref": commit, "depth": "1"}),
            Artifact(source=url, destination="local/c", options={"ref": commit[:10]}),
        )
        told = await trouble(place, Artifact(source=url, options={"ref": "nosuch"}))
    assert [place.read(f"local/{name}/file") for name in "abc"] == ["one"] * 3
    assert "at nosuch" in told and "repo" in told


async def test_two_artifacts_in_one_folder_keep_each_others_files(place, web):
    web.pages["/other.tgz"] = tarball(("top/bin/other", b"other"), ("top/etc/conf", b"newer"))
    await place.fetch(Artifact(source=f"{web.url}/app.tgz"), Artifact(source=f"{web.url}/other.tgz//top"))
    assert place.names() == ["bin", "bin/other", "bin/run", "etc", "etc/conf"]
    assert place.read("local/etc/conf") == "newer"


async def test_files_of_the_node_are_no_artifacts(place):
    for source in ("/etc/passwd", "file:///etc/passwd", "./x"):
        assert "files of the node cannot be artifacts" in await trouble(place, Artifact(source=source))


@pytest.mark.thorough
async def test_a_destination_is_below_the_task_or_in_the_shared_folder(place, web):
    url = f"{web.url}/app.txt"
    on_host = Capabilities(fs_isolation="none")
    await place.fetch(
        Artifact(source=url, destination="/opt/x"),
        Artifact(source=url, destination="../alloc/data"),
        Artifact(source=url, destination="${NOMAD_ALLOC_DIR}/z"),
        Artifact(source=url, destination="${NOMAD_SECRETS_DIR}/y"),
    )
    await place.fetch(Artifact(source=url, destination="${NOMAD_TASK_DIR}/host"), capabilities=on_host)
    for name in ("opt/x", "../alloc/data", "../alloc/z", "secrets/y", "local/host"):
        assert place.read(f"{name}/app.txt") == "hello"
    for path in ("../../x", "private/x", "../other/private", "..", "${NOMAD_ALLOC_DIR}/../../x"):
        assert "is not inside" in await trouble(place, Artifact(source=url, destination=path))


async def test_headers_are_interpolated_and_may_replace_the_user_agent(place, web):
    url = f"{web.url}/${{attr.cpu.arch}}/app.txt"
    web.pages["/amd64/app.txt"] = b"x"
    headers = {"X-Job": "${NOMAD_JOB_NAME}", "Authorization": "Bearer ${secret.web.token}"}
    await place.fetch(Artifact(source=url, headers=headers), **{"web.token": "t0ken"})
    await place.fetch(Artifact(source=url, headers={"user-agent": "mine"}))
    (_, first), (_, second) = web.asked
    assert (first["X-Job"], first["Authorization"]) == ("shop", "Bearer t0ken")
    assert first["User-Agent"].startswith("encamp/") and second["user-agent"] == "mine"


async def test_an_unknown_variable_is_sent_as_it_stands(place, web):
    assert "404" in await trouble(place, Artifact(source=f"{web.url}/${{nosuch}}/x"))
    assert web.paths == ["/$%7Bnosuch%7D/x"]


async def test_a_retry_fetches_only_what_is_missing(place, web):
    good, late = Artifact(source=f"{web.url}/app.txt"), Artifact(source=f"{web.url}/late.txt")
    told = await trouble(place, good, late)
    assert told == f"{web.url}/late.txt returned 404 Not Found"
    web.pages["/late.txt"] = b"late"
    await place.fetch(good, late)
    assert web.paths.count("/app.txt") == 1 and place.names() == ["app.txt", "late.txt"]


async def test_mode_dir_refuses_a_single_file(place, web):
    assert "is a single file, not a directory" in await trouble(
        place, Artifact(source=f"{web.url}/app.txt", mode="dir")
    )
    await place.fetch(Artifact(source=f"{web.url}/app.tgz", mode="dir"))
    assert "bin/run" in place.names()


async def test_what_a_task_has_is_not_fetched_again_and_a_new_allocation_fetches_all(node, place, web):
    artifact = Artifact(source=f"{web.url}/app.txt", headers={"Authorization": "${secret.web.token}"})
    await place.fetch(artifact, **{"web.token": "one"})
    (place.task / "local/app.txt").write_text("changed by the task")
    await place.fetch(artifact, **{"web.token": "two"})
    assert place.read("local/app.txt") == "changed by the task" and len(web.asked) == 1
    await node.place("b").fetch(artifact)
    assert len(web.asked) == 2


@pytest.mark.parametrize(("folder", "downloads"), [("secrets", 2), ("local", 1)])
async def test_only_what_was_in_memory_is_fetched_again_after_a_boot(
    place, web, monkeypatch, folder, downloads
):
    artifact = Artifact(source=f"{web.url}/app.txt", destination=folder)
    await place.fetch(artifact)
    await place.fetch(artifact)
    monkeypatch.setattr("daemon.node.runner.hooks.artifacts.boot_id", lambda: "another")
    await place.fetch(artifact)
    assert len(web.asked) == downloads


async def test_the_query_of_a_signed_url_is_sent_unchanged(place, web):
    query = "X-Sig=a%2Fb%3D&Expires=3&checksum=" + hashlib.md5(b"hello").hexdigest() + "&A=1&h"
    await place.fetch(Artifact(source=f"{web.url}/app.txt?{query}"))
    assert web.paths == ["/app.txt?X-Sig=a%2Fb%3D&Expires=3&A=1&h"]


async def test_a_shorter_new_file_replaces_a_longer_old_one(place, web):
    (place.task / "local/app.txt").write_text("much longer than the new one")
    await place.fetch(Artifact(source=f"{web.url}/app.txt"))
    assert place.read("local/app.txt") == "hello"


async def test_redirects_are_followed_and_headers_stay_with_their_host(place, web):
    with serving(Web({"/there": b"moved"}, "127.0.0.2")) as other:
        web.pages["/moved.txt"] = Answer(b"", 302, {"Location": f"{other.url}/there"})
        await place.fetch(Artifact(source=f"{web.url}/moved.txt", headers={"Authorization": "secret"}))
    assert place.read("local/moved.txt") == "moved"
    assert web.asked[0][1]["Authorization"] == "secret" and "Authorization" not in other.asked[0][1]


async def test_the_node_itself_is_no_source_unless_its_agent_allows_it(tmp_path, web):
    web.pages["/x"] = b"only for this machine"
    with (
        a_node(tmp_path, allow_loopback=False) as node,
        pytest.raises(ArtifactError, match="allow_loopback = true"),
    ):
        await node.place().fetch(Artifact(source=f"{web.url}/x"))


async def test_a_cut_off_file_of_zstandard_is_an_error(place, web):
    web.pages["/x.zst"] = zstd.compress(bytes(range(256)) * 100)[:-5]
    with pytest.raises(ArtifactError, match="cannot be unpacked"):
        await place.fetch(Artifact(source=f"{web.url}/x.zst", mode="file"))


@pytest.mark.parametrize("isolation", ["none", "chroot", "image"])
@pytest.mark.sampled
async def test_the_directory_of_the_task_and_the_shared_one_are_destinations_themselves(
    place, web, isolation
):
    await place.fetch(
        Artifact(source=f"{web.url}/app.txt", destination="${NOMAD_ALLOC_DIR}"),
        Artifact(source=f"{web.url}/app.tgz", destination="../alloc"),
        Artifact(source=f"{web.url}/app.txt", destination="/"),
        Artifact(source=f"{web.url}/app.tgz", destination="."),
        capabilities=Capabilities(fs_isolation=isolation),
    )
    for folder in (".", "../alloc"):
        assert (place.read(f"{folder}/app.txt"), place.read(f"{folder}/bin/run")) == ("hello", "run")


async def test_a_pattern_names_the_one_folder_of_an_archive_that_fits_it(place, web):
    web.pages["/release.tgz"] = tarball(("app-1.4/bin/run", b"run"), ("app-1.4/doc/a", b""))
    await place.fetch(Artifact(source=f"{web.url}/release.tgz//*/b*"))
    assert place.names() == ["run"]
    assert "matches bin, doc" in await trouble(place, Artifact(source=f"{web.url}/release.tgz//app-*/*"))
