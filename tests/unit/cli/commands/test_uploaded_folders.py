"""Folders as artifacts, and `encamp image list|delete`, with real servers."""

import io
import json
import os
import stat
import tarfile

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.uploads.folders import read_folders
from daemon.folders import FolderError
from daemon.folders import parts as folder_parts
from daemon.model.artifact import Artifact
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Namespace
from tests.support.banks import examples
from tests.support.serverkit import make_job
from tests.support.uploadkit import job_with, noise, push
from tests.support.uploadkit import servers as servers

JOB = """
job "site" {
  %s
  group "g" {
    task "t" {
      driver = "docker"
      config { image = "nginx" }
      artifact { source = "./dist" }
    }
  }
}
"""


@pytest.fixture
def project(tmp_path):
    folder = tmp_path / "project"
    (folder / "dist" / "assets").mkdir(parents=True)
    (folder / "dist" / "index.html").write_text("one")
    (folder / "dist" / "assets" / "video").write_bytes(noise(1 << 20))
    (folder / "site.nomad.hcl").write_text(JOB % "")
    return folder


def stored_job(servers, namespace=""):
    return servers.session(namespace).call(api.JOB_GET, id="site").job


def parts_of(folder):
    return folder_parts.read_parts(folder_parts.all_files(str(folder)))


def archive_of(folder):
    parts = parts_of(folder)
    return tarfile.open(fileobj=io.BytesIO(b"".join(part.open().read() for part in parts)))


def test_only_a_changed_folder_is_a_change_and_only_its_changed_files_travel(servers, encamp, project):
    servers.start()
    file = str(project / "site.nomad.hcl")
    assert encamp("job", "plan", file).code == 1
    assert not servers.files()
    assert "Uploading 1.0 MiB of the folder ./dist" in encamp("job", "run", "-detach", file).out
    os.utime(project / "dist" / "index.html", (1, 1))
    assert "Uploading" not in encamp("job", "run", "-detach", file).out
    assert stored_job(servers).version == 0

    (project / "dist" / "index.html").write_text("two")
    (project / "dist" / "assets" / "video").rename(project / "dist" / "film")
    servers.sent_bytes = 0
    assert "Upload" in encamp("job", "plan", file).out
    assert servers.sent_bytes == 0
    assert encamp("job", "run", "-detach", file).code == 0
    assert stored_job(servers).version == 1
    assert 0 < servers.sent_bytes < 2000


@pytest.mark.parametrize("target", ["../site.nomad.hcl", "/etc/hostname", "assets/../..", "link"])
def test_a_link_that_leaves_the_folder_stores_and_submits_nothing(servers, encamp, project, target):
    servers.start()
    (project / "dist" / "link").symlink_to(target)
    result = encamp("job", "run", str(project / "site.nomad.hcl"))
    assert result.code == 1
    assert "its link 'link' points outside" in result.err
    assert not servers.files()
    assert not servers.leader.log.state.job_count


def test_an_env_file_travels_only_as_the_source_of_an_artifact(project):
    def upload_id(source):
        return read_folders(job_with_source(source), str(project / "site.nomad.hcl")).uploads[0].id

    def job_with_source(source):
        return make_job().with_tasks(lambda group, task: replace(task, artifacts=(Artifact(source=source),)))

    before = upload_id("./dist")
    for name in (".env", ".env.local", "assets/staging.env"):
        (project / "dist" / name).write_text("KEY=private\n")
    assert upload_id("./dist") == before != upload_id("./dist/.env")
    for name, text in {".env.example": "KEY=x\n", "unset.env": "# KEY=x\nKEY=\nOTHER=''\n"}.items():
        (project / "dist" / name).write_text(text)
        assert before != (before := upload_id("./dist"))


def test_a_missing_folder_is_named(servers, encamp, project):
    servers.start()
    (project / "dist").rename(project / "build")
    assert "./dist must be a folder" in encamp("job", "run", str(project / "site.nomad.hcl")).err
    assert encamp("job", "validate", str(project / "site.nomad.hcl")).code == 0
    (project / "dist").mkdir()
    assert "./dist is an empty folder" in encamp("job", "run", str(project / "site.nomad.hcl")).err


def test_the_folder_goes_to_the_namespace_of_the_job_even_if_that_is_restricted(servers, encamp, project):
    servers.start().session().call(api.NAMESPACE_PUT, spec=Namespace(name="team", restricted=True))
    (project / "site.nomad.hcl").write_text(JOB % 'namespace = "team"')
    assert encamp("job", "run", "-detach", str(project / "site.nomad.hcl")).code == 0
    assert [stub.jobs for stub in servers.listed("team").uploads] == [("site",)]


def test_apply_uploads_into_a_namespace_that_it_creates_and_then_sees_no_change(servers, encamp, project):
    servers.start()
    (project / "team.namespace.hcl").write_text('name = "team"')
    (project / "site.nomad.hcl").write_text(JOB % 'namespace = "team"')
    result = encamp("apply", "-yes", "-detach", str(project))
    assert result.code == 0, result.err
    assert stored_job(servers, "team").version == 0
    assert encamp("apply", "-check", str(project)).code == 0
    (project / "dist" / "index.html").write_text("two")
    assert encamp("apply", "-check", str(project)).code != 0
    assert len(servers.listed("team").uploads) == 1
    assert encamp("apply", "-yes", "-detach", str(project)).code == 0
    assert stored_job(servers, "team").version == 1


@pytest.mark.parametrize("source", ["../outside", "./escape", "./.git"])
def test_a_watcher_reads_nothing_outside_its_repository(project, source):
    (project.parent / "outside").mkdir()
    (project / ".git").mkdir()
    (project / "escape").symlink_to("../outside")
    job = make_job(task={"artifacts": (Artifact(source=source),)})
    with pytest.raises(InvalidInput, match="points outside the repository"):
        read_folders(job, str(project / "site.nomad.hcl"), root=str(project))


def test_a_client_that_uploads_nothing_is_told_which_command_does(servers):
    with pytest.raises(InvalidInput, match="`encamp job run` or `encamp apply`, which upload it"):
        servers.start().submit(make_job(task={"artifacts": (Artifact(source="./dist"),)}))


def test_a_multiregion_job_is_refused(servers, encamp, project):
    servers.start()
    (project / "site.nomad.hcl").write_text(JOB % 'multiregion {\nregion "global" {}\n}')
    assert "a multiregion job cannot use uploads" in encamp("job", "run", str(project / "site.nomad.hcl")).err
    assert not servers.files()


def test_the_archive_has_modes_links_and_empty_folders_but_no_repository(project):
    dist = project / "dist"
    (dist / "index.html").chmod(0o4750)
    (dist / "empty").mkdir()
    (dist / ".git").mkdir()
    (dist / "assets" / "home").symlink_to("../index.html")
    with archive_of(dist) as archive:
        assert archive.getnames() == ["assets", "assets/home", "assets/video", "empty", "index.html"]
        assert stat.S_IMODE(archive.getmember("index.html").mode) == 0o750
        assert archive.getmember("assets/home").linkname == "../index.html"


def test_a_pipe_and_too_many_files_are_refused(project, monkeypatch):
    os.mkfifo(project / "dist" / "pipe")
    with pytest.raises(FolderError, match="is a device, a pipe or a socket"):
        parts_of(project / "dist")
    monkeypatch.setattr(folder_parts, "ENTRIES_MAX", 2)
    with pytest.raises(FolderError, match="more than 2 files"):
        parts_of(project / "dist")


@pytest.mark.parametrize("count", [2000, pytest.param(50_000, marks=pytest.mark.long)])
def test_a_large_folder_has_few_parts_and_a_change_touches_few_of_them(tmp_path, count):
    for number in range(count):
        (tmp_path / f"{number}.js").write_bytes(noise(number % 3000, number))
    before = {part.digest for part in parts_of(tmp_path)}
    (tmp_path / "77.js").write_text("changed")
    (tmp_path / "1000a.js").write_text("new")
    after = {part.digest for part in parts_of(tmp_path)}
    assert 100 < len(after) <= 512
    assert len(after - before) <= 4


_NAMES = st.binary(min_size=1, max_size=200).filter(
    lambda name: not set(name) & set(b"/\0") and name not in (b".", b"..", b".git")
)


@settings(max_examples=examples(50, 3000), deadline=None)
@given(files=st.dictionaries(_NAMES, st.sampled_from([0, 1, 511, 512, 513, 70_000]), max_size=8))
@pytest.mark.thorough
def test_the_parts_of_any_folder_join_to_its_archive(tmp_path_factory, files):
    folder = tmp_path_factory.mktemp("folder")
    contents = {os.fsdecode(name): noise(size) for name, size in files.items()}
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    with archive_of(folder) as archive:
        assert {member.name: archive.extractfile(member).read() for member in archive} == contents


def test_the_list_shows_what_keeps_each_upload_and_a_used_one_cannot_be_deleted(servers, encamp, project):
    session = servers.start().session()
    assert encamp("image", "list").out == 'No uploads\n\nNamespace "default" uses 0 B of 10.0 GiB.\n'
    old = push(session, b"old")
    servers.submit(job_with(replace(old, name="shop:1")))
    push(session, b"new")
    encamp("job", "run", "-detach", str(project / "site.nomad.hcl"))
    _, folder, new, earlier, *_ = (
        " ".join(line.split()) for line in encamp("image", "list").out.splitlines()
    )
    assert "site/dist folder 1.0 MiB" in folder
    assert folder.endswith("by site")
    assert "shop:1 image (amd64)" in new
    assert new.endswith("0s ago for 23h")
    assert "shop:1 (earlier)" in earlier
    assert encamp("image", "delete", "shop:1").code == 0
    assert "in use by versions of these jobs: web" in encamp("image", "delete", "shop:1").err
    assert len(json.loads(encamp("image", "list", "-json").out)["Uploads"]) == 2
