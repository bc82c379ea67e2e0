"""Which files a batch job gets, and which are its inputs."""

import os
import subprocess
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.folders import FolderError
from daemon.folders.selection import lines_of, matching_files, project_files
from tests.support.banks import examples


def write(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()


def uploaded(folder, inputs=(), output=""):
    files = project_files(str(folder), inputs, output)
    return sorted("/".join(file.names) for file in files if not os.path.isdir(file.path))


@pytest.mark.parametrize("repository", ["none", "here", "above", "ignores it"])
def test_secrets_environments_output_and_ignored_files_stay_but_inputs_travel(tmp_path, repository):
    project = tmp_path / "project"
    write(
        project, "main.py", ".env", "lib/.env.local", "lib/__pycache__/a.pyc", "env/pyvenv.cfg", "env/bin/x"
    )
    write(
        project, "results/old", "data/a.csv", "data/b.txt", "data/photos/1.jpg", "data/photos/.env", "x.log"
    )
    (project / ".gitignore").write_text("data/\n*.log\n")
    if repository != "none":
        subprocess.run(["git", "init", "-q", project if repository == "here" else tmp_path], check=True)
    if repository == "ignores it":
        (tmp_path / ".gitignore").write_text("*\n")
    assert uploaded(project, ["data/a.csv", "data/photos", "a word"], "results") == [
        ".gitignore",
        "data/a.csv",
        "data/photos/1.jpg",
        "main.py",
    ]


def test_inputs_behind_a_link_travel_as_files_and_a_line_names_nothing_outside(tmp_path):
    write(tmp_path, "disk/a.csv", "disk/private", "secret", "project/main.py")
    project = tmp_path / "project"
    (project / "inputs").symlink_to(tmp_path / "disk")
    (project / ".gitignore").write_text("inputs\n")
    inputs = [*matching_files(str(project), "inputs/*.csv"), "../secret", str(tmp_path / "secret")]
    assert uploaded(project, inputs) == [".gitignore", "inputs/a.csv", "main.py"]


def test_an_ignored_declaration_travels_and_a_pattern_may_be_absolute(tmp_path):
    write(tmp_path, "requirements.txt", "notes.txt")
    (tmp_path / ".gitignore").write_text("*.txt\n")
    assert uploaded(tmp_path) == [".gitignore", "requirements.txt"]
    assert matching_files(str(tmp_path), f"{tmp_path}/n*") == ["notes.txt"]


def test_matches_are_sorted_skip_the_output_and_never_look_like_options(tmp_path):
    write(tmp_path, "b.txt", "-a.txt", "deep/er/c.txt", "results/d.txt")
    assert matching_files(str(tmp_path), "**/*.txt", "results") == ["./-a.txt", "b.txt", "deep/er/c.txt"]


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("*.csv", "matches no file"),
        ("../*", "leaves the folder"),
        ("/etc/*", "leaves"),
        ("*", "is not UTF-8"),
    ],
)
def test_a_useless_pattern_is_refused(tmp_path, pattern, message):
    write(tmp_path, os.fsdecode(b"caf\xe9"))
    with pytest.raises(FolderError, match=message):
        matching_files(str(tmp_path), pattern)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_list_is_read_as_editors_save_it(encoding, end):
    assert lines_of(f"grüße \t{end}{end}a\u2028b c{end} ".encode(encoding), "list") == ["grüße", "a\u2028b c"]


@pytest.mark.parametrize(("content", "message"), [(b"a\ncaf\xe9", "line 2 of list"), (b"\n \n", "no line")])
def test_an_unusable_list_is_refused(content, message):
    with pytest.raises(FolderError, match=message):
        lines_of(content, "list")


@settings(max_examples=examples(100, 20_000), deadline=None)
@given(start=st.sampled_from([b"", b"\xff\xfe", b"\xef\xbb\xbf"]), content=st.binary(max_size=60))
def test_any_list_gives_single_lines_or_is_refused(start, content):
    with suppress(FolderError):
        for line in lines_of(start + content, "list"):
            assert line.encode().strip()
            assert not {"\r", "\n"} & set(line)
