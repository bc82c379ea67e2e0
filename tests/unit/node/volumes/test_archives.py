"""Archives of volumes: what they keep, and that a bad one changes nothing."""

import io
import os
import subprocess
import tarfile
from random import Random

import pytest

from daemon.fetch import tar_streams
from daemon.fetch.compression import Damaged
from daemon.node.volumes import files
from daemon.node.volumes.archives import export, import_
from tests.support.banks import bank
from tests.support.trees import change, described

REFUSALS = (Damaged, ValueError, OSError)
TAR = ["tar", "--xattrs", "--numeric-owner", "--format=posix"]


def archive(*members):
    """A good file, and then members with these attributes."""
    with io.BytesIO() as file:
        with tarfile.open(fileobj=file, mode="w") as tar:
            for fields in ({"name": "good"}, *members):
                info = tarfile.TarInfo()
                for key, value in fields.items():
                    setattr(info, key, value)
                tar.addfile(info, io.BytesIO(b"x" * info.size))
        return file.getvalue()


@pytest.mark.parametrize("seed", bank([0], range(1, 40)))
@pytest.mark.parametrize("by_tar", ["", "packed", "unpacked"])
def test_a_tree_comes_back_whole(source, copy, seed, by_tar):
    change(source, Random(seed), 80)
    data = b"".join(export(source))
    if by_tar == "packed":
        data = subprocess.run([*TAR, "--sparse", "-cC", source, "."], capture_output=True, check=True).stdout
    if by_tar == "unpacked":
        subprocess.run([*TAR, "--delay-directory-restore", "-xpC", copy], input=data, check=True)
    else:
        assert import_(copy, [data], is_restricted=False) == []
    # GNU tar stores the hard links of a FIFO as separate files
    kept = slice(-1 if by_tar == "packed" else None)
    assert {k: v[kept] for k, v in described(copy).items()} == {
        k: v[kept] for k, v in described(source).items()
    }


LINK = {"name": "link", "type": tarfile.SYMTYPE, "linkname": "../../../source"}
BAD = {
    "up": lambda: archive({"name": "../../../source/x"}),
    "absolute": lambda: archive({"name": "/x"}),
    "through a link": lambda: archive(LINK, {"name": "link/x"}),
    "directory on a link": lambda: archive(LINK, {"name": "link", "type": tarfile.DIRTYPE}),
    "hard link": lambda: archive(LINK, {"name": "x", "type": tarfile.LNKTYPE, "linkname": "link/secret"}),
    "root": lambda: archive({**LINK, "name": "."}),
    "deep": lambda: archive({"name": "a/" * 200 + "x"}),
    "huge header": lambda: archive({"name": "x", "pax_headers": {"comment": "x" * (5 << 20)}}),
    "sparse map": lambda: archive(
        {
            "name": "x",
            "pax_headers": {
                "GNU.sparse.map": f"{1 << 60},1,0,{1 << 60}",
                "GNU.sparse.realsize": str(1 << 61),
            },
        }
    ),
    "cut in a file": lambda: archive({"name": "x", "size": 5000})[:3000],
    "cut after a file": lambda: archive()[:512],
    "empty": lambda: b"",
    "text": lambda: b"hello\n" * 200,
}


@pytest.mark.parametrize("name", BAD)
def test_a_bad_archive_changes_nothing(source, copy, name):
    (source / "secret").write_text("mine")
    before = described(source)
    with pytest.raises(REFUSALS):
        import_(copy, [BAD[name]()], is_restricted=False)
    assert not os.listdir(copy) and described(source) == before


@pytest.mark.parametrize("seed", bank([0], range(1, 60)))
def test_fuzzed_headers_are_imported_or_refused(source, tmp_path, seed):
    change(source, random := Random(seed), 25)
    good = b"".join(export(source))
    headers = [at for at in range(0, len(good), 512) if good[at + 257 : at + 262] == b"ustar"]
    for number in range(20):
        data, at = bytearray(good), random.choice(headers)
        for _ in range(3):
            data[at + random.choice([*range(4), *range(100, 160), *range(512, 545)])] = random.choice(
                b"\0\x80\xff-./01257LSx"
            )
        data[at + 148 : at + 156] = b"%06o\0 " % tarfile.calc_chksums(bytes(data[at : at + 512]))[0]
        (folder := tmp_path / str(number)).mkdir()
        try:
            import_(folder, [bytes(data)], is_restricted=True)
        except REFUSALS:
            assert not os.listdir(folder)


def test_a_volume_with_data_is_refused(copy):
    (copy / "mine").touch()
    with pytest.raises(ValueError, match="not empty"):
        import_(copy, [archive()], is_restricted=False)
    assert os.listdir(copy) == ["mine"]


def test_a_restricted_import_grants_no_privilege(copy):
    program = {"name": "su", "mode": 0o6755, "pax_headers": {"SCHILY.xattr.security.capability": "x"}}
    warnings = import_(
        copy, [archive(program, {"name": "disk", "type": tarfile.BLKTYPE})], is_restricted=True
    )
    assert len(warnings) == 3 and sorted(os.listdir(copy)) == ["good", "su"]
    assert (copy / "su").stat().st_mode & 0o7777 == 0o755 and "security.capability" not in os.listxattr(
        copy / "su"
    )


@pytest.mark.parametrize(("left", "expected"), [(files.IMPORTING, []), (files.IMPORTED, ["file"])])
def test_an_import_that_a_crash_interrupts_is_undone_or_finished(copy, left, expected):
    (copy / left).mkdir()
    (copy / left / "file").touch()
    files.settle_import(copy)
    assert os.listdir(copy) == expected


def unpack(data, folder, by_tar):
    if by_tar:
        subprocess.run([*TAR, "-xpC", folder], input=data, check=True)
    else:
        assert import_(folder, [data], is_restricted=False) == []


def write_sparse(path, offsets, size=4 << 20):
    with path.open("wb") as file:
        file.truncate(size)
        for offset in offsets:
            os.pwrite(file.fileno(), b"x", offset)


@pytest.mark.parametrize("by_tar", [False, True])
def test_holes_take_no_room(source, copy, by_tar):
    write_sparse(source / "only a hole", [])
    write_sparse(source / ("é" * 100), [0, 1 << 20])
    write_sparse(source / os.fsdecode(b"\xff"), [5_000_000])
    os.link(source / "only a hole", source / "second name")
    data = b"".join(export(source))
    assert len(data) < 1 << 20
    unpack(data, copy, by_tar)
    assert described(copy) == described(source)


@pytest.mark.parametrize("by_tar", [False, True])
def test_small_holes_are_filled_to_bound_the_map(source, copy, by_tar, monkeypatch):
    monkeypatch.setattr(tar_streams, "_HOLES_MAX", 4)
    write_sparse(source / "file", range(0, 2 << 20, 1 << 17))
    data = b"".join(export(source))
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        assert len(tar.getmember("./file").sparse) == 2
    unpack(data, copy, by_tar)
    assert described(copy) == described(source)


def test_a_sparse_file_may_have_more_data_than_an_octal_size_allows(tmp_path):
    info = tarfile.TarInfo("large")
    info.size = 20 << 30
    with (tmp_path / "tar").open("wb") as file:
        file.write(tar_streams._sparse_header(info, [(0, 9 << 30)]))
        file.seek(9 << 30, os.SEEK_CUR)
        file.write(archive())
    with tarfile.open(file.name) as tar:
        assert [(each.name, each.size) for each in tar] == [("large", 20 << 30), ("good", 0)]
    assert subprocess.check_output(["tar", "-tf", file.name]) == b"large\ngood\n"


def test_the_lost_end_of_a_file_is_not_taken_for_a_hole(source):
    (source / "file").touch()
    info = tarfile.TarInfo("file")
    info.size = 1 << 20
    with (source / "file").open("rb") as file, pytest.raises(ValueError, match="has shrunk"):
        list(tar_streams.file_pieces(info, file))


@pytest.mark.parametrize("by_tar", ["", "packed", "unpacked"])
def test_the_names_of_attributes_are_escaped(source, copy, by_tar):
    attributes = {"user.a=b": b"c=d", "user.%3D": b"%25", "user.%41%": b"x"}
    (source / "file").touch()
    for name, value in attributes.items():
        os.setxattr(source / "file", name, value)
    data = b"".join(export(source))
    if by_tar == "packed":
        data = subprocess.check_output([*TAR, "-cC", source, "."])
    unpack(data, copy, by_tar == "unpacked")
    assert {name: os.getxattr(copy / "file", name) for name in attributes} == attributes
