"""The files that the servers keep are enough to convert a project again."""

import pytest

from daemon.cli.commands.job.source import write_files
from daemon.compose.project import Options
from daemon.compose.read import read_compose
from daemon.jobspec.diagnostics import render
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.releases.project_files import FILES_BYTES_MAX, ProjectFile
from tests.support.compose_projects import ENVIRONMENT, PROJECTS, one, read

FILES = (ProjectFile(path="compose.yaml", content=b"a"), ProjectFile(path="db/.env", content=b"b"))


@pytest.mark.parametrize("name", ["dot_env", "env_file", "env_file_long", "include", "override", "profiles"])
def test_the_files_make_the_same_job_in_another_folder(tmp_path, name):
    job = read(tmp_path / "first", PROJECTS[name], name="p").job
    kept, folder = job.enclosure.files, tmp_path / "second"
    write_files(folder, kept.files)
    main = folder / kept.files[0].path
    options = Options([str(folder / path) for path in kept.overrides], name="p", environment=ENVIRONMENT)
    assert read_compose(main.read_bytes(), str(main), options).job == job


def test_only_configuration_is_kept_and_written_inside_the_folder(tmp_path):
    rest = "--- base.yaml\nservices: {b: {image: b}}\n--- conf\nx\n--- ../shared.env\nA=1\n"
    rest += "--- Dockerfile\nFROM a\nCOPY . .\n"
    keys = (
        "extends: {file: base.yaml, service: b}\nenv_file: ../shared.env\nvolumes: ['./conf:/c:ro']\nbuild: ."
    )
    write_files(tmp_path / "out", read(tmp_path / "p", one(keys, rest)).job.enclosure.files.files)
    written = {
        str(path.relative_to(tmp_path / "out")): path
        for path in (tmp_path / "out").rglob("*")
        if path.is_file()
    }
    assert written.keys() == {"compose.yaml", "base.yaml", f"_outside{tmp_path}/shared.env"}
    assert {path.stat().st_mode & 0o777 for path in written.values()} == {0o600}


def test_a_project_with_too_large_files_still_runs(tmp_path):
    result = read(tmp_path, one("", "--- .env\n" + f"# {'x' * 1022}\n" * (FILES_BYTES_MAX // 1024)))
    assert result.job.enclosure.files.files == () and "keep no copy" in render(result.warnings)


@pytest.mark.parametrize("obstacle", ["content", "link", "linked folder", "file for folder", "path"])
def test_nothing_is_written_if_anything_is_in_the_way(tmp_path, obstacle):
    folder, files = tmp_path / "p", FILES
    folder.mkdir()
    if obstacle == "linked folder":
        (folder / "db").symlink_to(tmp_path)
    elif obstacle == "file for folder":
        (folder / "db").write_text("")
    elif obstacle == "path":
        files += (ProjectFile(path="../a", content=b""),)
    else:
        (folder / "db").mkdir()
        path = folder / "db/.env"
        path.symlink_to(tmp_path / "a") if obstacle == "link" else path.write_text("mine")
    before = set(tmp_path.rglob("*"))
    with pytest.raises((Conflict, InvalidInput, FileExistsError)):
        write_files(folder, files)
    assert set(tmp_path.rglob("*")) == before


def test_equal_files_stay_and_missing_ones_are_added(tmp_path):
    write_files(tmp_path, FILES[:1])
    write_files(tmp_path, FILES)
    assert (tmp_path / "db/.env").read_bytes() == b"b"
