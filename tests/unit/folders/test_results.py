"""Results arrive inside of their folder, whatever they contain, and none replaces another."""

import io
import tarfile
from contextlib import suppress
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.folders import FolderError
from daemon.folders.results import Origin, OutputFolder
from tests.support.banks import examples


def archive(files, kind=tarfile.REGTYPE):
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as members:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.type, member.linkname, member.size = kind, "../outside", len(text)
            members.addfile(member, io.BytesIO(text.encode()))
    return io.BytesIO(content.getvalue())


def files_in(folder):
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_the_first_input_gets_a_contested_path_in_any_order_and_again(tmp_path, order):
    for _ in range(2):
        folder = OutputFolder(str(tmp_path))
        for number in order:
            folder.add(Origin(number, f"in{number}"), archive({"log/all": str(number), f"{number}": "own"}))
        assert files_in(tmp_path) == {
            **dict.fromkeys("012", "own"),
            "log/all": "0",
            "encamp-conflicts/1/log/all": "1",
            "encamp-conflicts/2/log/all": "2",
        }
        assert sorted(conflict.loser.input for conflict in folder.conflicts) == ["in1", "in2"]


def test_no_link_of_the_folder_is_followed_and_no_folder_is_replaced(tmp_path):
    results, outside = tmp_path / "results", tmp_path / "outside"
    (results / "folder").mkdir(parents=True)
    outside.mkdir()
    (outside / "file").write_text("mine")
    (results / "way").symlink_to(outside)
    (results / "link").symlink_to(outside / "file")
    OutputFolder(str(results)).add(Origin(0, "a"), archive({"way/file": "x", "link": "y", "folder": "z"}))
    assert files_in(outside) == {"file": "mine"}
    assert (results / "link").read_text() == "y"
    assert files_in(results / "encamp-conflicts/0") == {"way/file": "x", "folder": "z"}


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        *((name, tarfile.REGTYPE) for name in ("../outside", "a/../../outside", "/outside", "a//b", ".")),
        *(("a", kind) for kind in (tarfile.SYMTYPE, tarfile.LNKTYPE, tarfile.FIFOTYPE, tarfile.CHRTYPE)),
    ],
)
def test_what_is_no_plain_file_inside_is_refused(tmp_path, name, kind):
    with pytest.raises(FolderError, match="is damaged"):
        OutputFolder(str(tmp_path / "results")).add(Origin(0, "a"), archive({name: ""}, kind))
    assert [path.name for path in tmp_path.rglob("*")] == ["results"]


@settings(max_examples=examples(50, 10_000), deadline=None)
@given(
    names=st.lists(st.text("a./\\", min_size=1, max_size=7), max_size=4),
    damage=st.dictionaries(st.integers(0, 2047), st.integers(0, 255), max_size=2),
    length=st.sampled_from([None, 100, 514, 1100]),
)
def test_any_archive_stays_inside_and_leaves_no_partial_file(tmp_path_factory, names, damage, length):
    top = tmp_path_factory.mktemp("top")
    content = bytearray(archive(dict.fromkeys(names, "text")).getvalue())
    for position, byte in damage.items():
        content[position] = byte
    with suppress(FolderError):
        OutputFolder(str(top / "results")).add(Origin(0, "a"), io.BytesIO(content[:length]))
    assert [path.name for path in top.iterdir()] == ["results"]
    assert not list(top.rglob(".encamp-partial-*"))
