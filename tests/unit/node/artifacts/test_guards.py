"""Downloads that must fail and leave nothing: bombs, ways out of the folder, servers that stall, refused addresses."""

import asyncio
import gzip
import io
import os
import tarfile
import zipfile
from pathlib import Path

import psutil
import pytest

from daemon.folders.links import leaves
from daemon.model.artifact import Artifact
from daemon.model.errors import InvalidInput
from daemon.node.artifacts.staging import Inspection
from daemon.node.disk.command import make_executable
from daemon.node.runner.hooks.artifacts import ArtifactError
from plugins.driver import Capabilities
from plugins.folder import Folder
from tests.support.artifactkit import EXEC, a_node, mode_of, tarball
from tests.support.harness import with_word
from tests.support.nodekit import until
from tests.support.webkit import Answer, Web, git, git_server, repository, serving

MB = 1 << 20


@pytest.fixture
def web():
    with serving(Web({"/app.txt": b"hello"})) as web:
        yield web


@pytest.fixture
def place(tmp_path):
    with a_node(
        tmp_path,
        http_max_size=MB,
        decompression_size_limit=MB,
        decompression_file_count_limit=20,
        git_file_count_limit=20,
    ) as node:
        yield node.place()


async def trouble(place, source, **facts):
    """What is told; nothing may be left of the download."""
    with pytest.raises(ArtifactError) as caught:
        await place.fetch(Artifact(source=source, **facts))
    assert place.names() == [] and set(os.listdir(place.task / "private")) <= {"artifacts"}
    return str(caught.value)


@pytest.mark.thorough
async def test_archives_that_unfold_to_more_than_allowed_are_given_up(place, web):
    zipped = io.BytesIO()
    with zipfile.ZipFile(zipped, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("zeros", bytes(8 * MB))
    web.pages["/bomb.tgz"] = tarball(("zeros", bytes(8 * MB)))
    web.pages["/bomb.zip"] = zipped.getvalue()
    web.pages["/bomb.gz"] = gzip.compress(bytes(8 * MB))
    web.pages["/many.tgz"] = tarball(*((f"file{at}", b"") for at in range(30)))
    for name, mode in (("tgz", "any"), ("zip", "any"), ("gz", "file")):
        told = await trouble(place, f"{web.url}/bomb.{name}", mode=mode)
        assert told == (
            f"bomb.{name} has more than 1.0 MiB when unpacked, the limit set by "
            "artifact.decompression_size_limit of the agent"
        )
    assert "contains more than 20 files" in await trouble(place, f"{web.url}/many.tgz")


async def test_downloads_that_are_larger_than_allowed_are_given_up(place, web):
    web.pages["/big"] = bytes(2 * MB)

    def endless(handler):
        handler.send_response(200)
        handler.end_headers()
        while True:
            handler.wfile.write(bytes(MB))

    web.pages["/endless"] = endless
    assert "/big has 2.0 MiB, and artifact.http_max_size" in await trouble(place, f"{web.url}/big")
    assert "/endless has more than 1.0 MiB" in await trouble(place, f"{web.url}/endless")


@pytest.mark.parametrize(
    ("members", "why"),
    [
        ([("../out", b"x")], "points outside the archive"),
        ([("/../out", b"x")], "points outside the archive"),
        ([("a/../../out", b"x")], "points outside the archive"),
        ([("link", "-> /etc"), ("ok", b"x")], "link points outside the artifact, to /etc"),
        ([("link", "-> ../../secrets")], "link points outside the artifact"),
        ([("d/s", "-> .."), ("d/t", "-> s/..")], "link d/t points outside the artifact"),
        ([("a", "-> b"), ("b", "-> a")], "points outside the artifact"),
        ([("second", "= ../../../private/x")], "points outside the archive"),
        ([("second", "= /etc/passwd")], "a file that is not in the archive"),
        ([("null", tarfile.CHRTYPE)], "which is a device or a pipe"),
        ([("pipe", tarfile.FIFOTYPE)], "which is a device or a pipe"),
    ],
)  # fmt: skip
@pytest.mark.sampled
async def test_nothing_in_an_archive_leads_out_of_it(place, web, members, why):
    web.pages["/a.tgz"] = tarball(*members)
    assert why in await trouble(place, f"{web.url}/a.tgz")


@pytest.mark.thorough
async def test_a_job_may_allow_external_links_where_its_task_could_create_them(place, web, tmp_path):
    web.pages["/a.tgz"] = tarball(("bin/python", "-> /usr/bin/python3"), ("data", f"-> {tmp_path}"))
    web.pages["/b.tgz"] = tarball(("data/planted", b"x"))
    url, allow = f"{web.url}/a.tgz", {"external_links": "true"}
    assert "external_links = true in options allows" in await trouble(place, url)
    assert "needs a destination in local" in await trouble(place, url, options=allow, destination=".")
    await place.fetch(Artifact(source=url, options=allow))
    assert os.readlink(place.task / "local/bin/python") == "/usr/bin/python3"
    with pytest.raises(ArtifactError, match="data is a file at the destination"):
        await place.fetch(Artifact(source=f"{web.url}/b.tgz"))
    assert not (tmp_path / "planted").exists()


async def test_an_encoded_slash_in_a_url_does_not_become_part_of_the_name(place, web):
    web.pages["/..%2F..%2Fconf%2Fapp.yml"] = b"x"
    await place.fetch(Artifact(source=f"{web.url}/..%2F..%2Fconf%2Fapp.yml"))
    assert place.names() == ["app.yml"]


async def test_an_error_may_quote_a_name_that_is_not_utf_8(place, web):
    web.pages["/a.tgz"] = tarball(("\udcfc", tarfile.FIFOTYPE))
    web.pages["/b.tgz"] = tarball(("\udcfc", "-> /"))
    for name in "ab":
        assert "\\udcfc" in await trouble(place, f"{web.url}/{name}.tgz")


async def test_a_file_is_never_written_through_a_link_of_the_archive(place, web, tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir(mode=0o777)
    web.pages["/a.tgz"] = tarball(("dir", f"-> {outside}"), ("dir/file", b"x"))
    await place.fetch(Artifact(source=f"{web.url}/a.tgz"))
    assert place.read("local/dir/file") == "x" and not any(outside.iterdir())


async def test_a_link_that_a_task_has_put_at_the_destination_is_not_followed(place, web, tmp_path):
    (place.task / "local/link").symlink_to(tmp_path)
    web.pages["/a.tgz"] = tarball(("link/file", b"x"))
    with pytest.raises(
        ArtifactError, match="link is a file at the destination, and a folder in the artifact"
    ):
        await place.fetch(Artifact(source=f"{web.url}/a.tgz"))
    with pytest.raises(ArtifactError, match="Not a directory"):
        await place.fetch(Artifact(source=f"{web.url}/app.txt", destination="local/link/deeper"))
    assert not (tmp_path / "file").exists() and not (tmp_path / "deeper").exists()


def test_links_are_followed_in_thought_only():
    links = {("d", "s"): "..", ("abs",): "/etc", ("l",): "a/b"}
    assert not leaves(("d",), "../x", links) and not leaves((), "l/../c", links)
    assert leaves((), "d/s/../x", links) and leaves((), "abs/passwd", links)


def test_a_second_name_for_a_file_of_somebody_else_is_no_result(tmp_path):
    (tmp_path / "out").write_text("")
    with Folder.at(tmp_path) as folder, pytest.raises(InvalidInput, match="belongs to another user"):
        Inspection(os.geteuid() + 1, (0, 0)).settle(folder)


@pytest.mark.thorough
async def test_damaged_and_wrong_archives_say_so(place, web):
    web.pages["/a.tgz"] = web.pages["/a.zip"] = b"<html>please log in</html>"
    web.pages["/cut.tgz"] = tarball(("a", os.urandom(9000)))[:5000]
    for name in ("a.tgz", "a.zip", "cut.tgz"):
        assert f"{name} cannot be unpacked as" in await trouble(place, f"{web.url}/{name}")


async def test_a_server_that_stalls_is_given_up_and_its_process_ends(tmp_path, web):
    def stall(handler):
        handler.send_response(200)
        handler.send_header("Content-Length", "100")
        handler.end_headers()
        handler.wfile.write(b"begin")
        handler.wfile.flush()
        handler.server.over.wait(60)

    web.pages["/slow"] = stall
    with a_node(tmp_path, http_read_timeout_s=1.0) as node:
        told = await trouble(node.place(), f"{web.url}/slow")
    assert (
        told == "slow was not downloaded: it took longer than 1 s (artifact.http_read_timeout of the agent)"
    )
    assert downloads() == []


def downloads():
    """Processes that download for this test."""
    return with_word("daemon.fetch", psutil.Process().children(recursive=True))


async def test_a_download_has_no_rights_and_no_secrets_and_ends_with_its_task(place, web, monkeypatch):
    monkeypatch.setenv("DATABASE_PASSWORD", "hunter2")
    web.pages["/slow"] = lambda handler: handler.server.over.wait(60) and None
    fetching = asyncio.create_task(place.fetch(Artifact(source=f"{web.url}/slow")))
    await until(lambda: web.asked)
    (process,) = downloads()
    if os.geteuid() == 0:
        status = Path(f"/proc/{process.pid}/status").read_text()
        assert 0 not in process.uids() and 0 not in process.gids()
        assert "CapEff:\t0000000000000000" in status and "NoNewPrivs:\t1" in status
        assert status.partition("Groups:")[2].partition("\n")[0].strip() == ""
    assert b"hunter2" not in Path(f"/proc/{process.pid}/environ").read_bytes()
    fetching.cancel()
    await asyncio.wait([fetching])
    assert downloads() == [] and os.listdir(place.task / "private") == []


@pytest.mark.thorough
async def test_a_server_that_is_gone_or_hangs_up_is_named(place, web):
    web.pages["/half"] = Answer(b"half", headers={"Content-Length": "100"})
    assert "/half is not complete: 4 of 100 bytes" in await trouble(place, f"{web.url}/half")
    web.pages["/rude"] = lambda handler: handler.connection.sendall(b"what?\r\n\r\n")
    assert "/rude sent an invalid HTTP response" in await trouble(place, f"{web.url}/rude")
    tls = web.url.replace("http", "https")
    assert "does not speak https" in await trouble(place, f"{tls}/x")
    with serving(Web({}, "127.0.0.3")) as gone:
        url = f"{gone.url}/x"
    assert "cannot be reached: Connection refused" in await trouble(place, url)


async def test_redirects_to_refused_addresses_are_not_followed_by_http_or_git(tmp_path, web):
    repository(tmp_path / "git/repo")
    with (
        serving(Web({"/secret": b"secret"}, "127.0.0.9")) as forbidden,
        a_node(tmp_path, refused_networks=("127.0.0.9/32",)) as node,
    ):
        place = node.place()
        web.pages["/a"] = Answer(b"", 302, {"Location": f"{forbidden.url}/secret"})
        web.pages["/repo/info/refs"] = Answer(
            b"", 302, {"Location": f"{forbidden.url}/repo/info/refs?service=git-upload-pack"}
        )
        for source in (
            f"{web.url}/a",
            f"git::{web.url}/repo",
            f"{forbidden.url}/secret",
            f"git::{forbidden.url}/r",
        ):
            told = await trouble(place, source)
            assert '127.0.0.9 is refused by "127.0.0.9/32"' in told
        assert forbidden.asked == []


async def test_redirects_lead_to_http_only_and_end(place, web):
    web.pages["/file"] = Answer(b"", 302, {"Location": "file:///etc/passwd"})
    web.pages["/loop"] = Answer(b"", 302, {"Location": "/loop"})
    assert "only http and https are followed" in await trouble(place, f"{web.url}/file")
    assert "redirected more than 10 times" in await trouble(place, f"{web.url}/loop")


async def test_a_repository_with_more_files_than_allowed_is_given_up(place, tmp_path):
    repository(tmp_path / "git/repo")
    for at in range(40):
        (tmp_path / f"git/repo/file{at}").write_text(str(at))
    git(tmp_path / "git/repo", "add", ".")
    git(tmp_path / "git/repo", "commit", "-qm", "many")
    with git_server(tmp_path / "git") as web:
        assert "has more than artifact.decompression_size_limit" in await trouble(
            place, f"git::{web.url}/repo"
        )


async def test_passwords_in_urls_are_used_and_not_told(place, web):
    url = web.url.replace("http://", "http://me:hunter2@")
    told = await trouble(place, f"{url}/nosuch?token=hunter2")
    assert "returned 404 Not Found" in told and "hunter2" not in told
    assert web.asked[0][1]["Authorization"] == "Basic bWU6aHVudGVyMg=="
    assert "hunter2" not in await trouble(place, f"git::{url}/nosuch") + "".join(place.events)


def test_a_file_that_would_run_with_the_rights_of_its_owner_is_no_result(tmp_path):
    (tmp_path / "out").write_text("")
    (tmp_path / "out").chmod(0o4755)
    with (
        Folder.at(tmp_path) as folder,
        pytest.raises(InvalidInput, match="has the setuid, setgid or sticky bit"),
    ):
        Inspection(os.geteuid(), (0, 0)).settle(folder)


def test_only_a_file_of_the_allocation_itself_is_made_executable(tmp_path):
    outside = tmp_path / "outside"
    outside.touch(0o600)
    with a_node(tmp_path) as node:
        place = node.place()
        local = place.task / "local"
        (local / "link").symlink_to(outside)
        (local / "folder").symlink_to(tmp_path)
        (local / "second").hardlink_to(outside)
        for name in ("own", "other"):
            (local / name).touch()
            (local / name).chmod(0o640)
        for command in ("link", "folder/outside", "second", str(outside), "../../../outside", "/local/own"):
            make_executable(place.layout, "web", command, EXEC)
        # these two are paths of the machine and of an image
        for isolation in ("none", "image"):
            make_executable(place.layout, "web", "/local/other", Capabilities(fs_isolation=isolation))
        assert [mode_of(each) for each in (outside, local / "own", local / "other")] == [0o600, 0o750, 0o640]


@pytest.mark.parametrize("member", [("private/artifacts", b"[]"), ("way", "-> private/x")])
async def test_an_archive_in_the_directory_of_the_task_keeps_out_of_its_private_folder(place, web, member):
    web.pages["/a.tgz"] = tarball(("good", b""), member)
    with pytest.raises(ArtifactError, match="private"):
        await place.fetch(Artifact(source=f"{web.url}/a.tgz", destination="."))
    assert not (place.task / "good").exists()
    await place.fetch(Artifact(source=f"{web.url}/a.tgz"))
